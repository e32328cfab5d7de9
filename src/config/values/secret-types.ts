/** The types of passwords and tokens. `secrets.ts` has their rules. */
import { readAdminToken, readPassword, readPeerSecret, readToken } from '../secrets/secrets.ts';
import { text } from './type-definition.ts';

export const SECRET_TYPES = {
  password: text('a string', { isSecret: true, hint: 'put it in quotes', read: readPassword }),
  /** Encrypts messages between instances. */
  secret: text('a string', { isSecret: true, hint: 'put it in quotes', read: readPeerSecret }),
  token: text('a string', { isSecret: true, read: readToken }),
  adminToken: text('a string', { isSecret: true, read: readAdminToken }),
};
