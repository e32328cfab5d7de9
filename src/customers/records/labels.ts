/** Compares the labels of customers and teams. */

/** Returns a label without what people ignore: its case, and the white space around it. */
export function comparableLabel(label: string): string {
  return label.trim().normalize().toLowerCase();
}

/** Returns whether two labels look the same, including their case. */
export function isSameLabel(a: string, b: string): boolean {
  return a.trim().normalize() === b.trim().normalize();
}
