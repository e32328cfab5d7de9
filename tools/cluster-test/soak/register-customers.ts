/**
 * Registers a number of customers, including the ordinary API keys of the traffic. It is passed to
 * `node -e` in a pod of Sluice, so it imports nothing from the project.
 */

/** The admin API imports at most this many customers in one request. */
const PAGE = 5000;

const count = Number(process.argv[1]);
for (let first = 0; first < count; first += PAGE) {
  const numbers = Array.from({ length: Math.min(PAGE, count - first) }, (_, i) => first + i);
  const customers = numbers.map((number) => [`ordinary-${number}`, { label: `Shop ${number}` }]);
  const response = await fetch('http://127.0.0.1:9088/v1/customers', {
    method: 'PUT',
    headers: {
      authorization: `Bearer ${process.env['SLUICE_ADMIN_TOKEN']}`,
      'content-type': 'application/json',
    },
    body: JSON.stringify({ customers: Object.fromEntries(customers) }),
  });
  if (!response.ok) throw new Error(`the import has failed: ${await response.text()}`);
}
