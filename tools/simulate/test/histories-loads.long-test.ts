/** Plays one part of the histories of many-histories.ts. */
import { playManyHistories } from './many-histories.ts';

playManyHistories('loads');
