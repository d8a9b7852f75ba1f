// An OpenID provider for the tests of single sign-on. Its development pages accept any name and password.
// Usage: node provider.mjs PACKAGE PORT REDIRECT_URI TOKEN_SECONDS

import { generateKeyPairSync } from 'node:crypto';
import { pathToFileURL } from 'node:url';

const [directory, port, redirect, seconds] = process.argv.slice(2);
const { default: Provider } = await import(pathToFileURL(`${directory}/lib/index.js`));
const key = generateKeyPairSync('rsa', { modulusLength: 2048 }).privateKey.export({ format: 'jwk' });
const roles = (name) => (name === 'ann' ? ['operators'] : []);
const common = { redirect_uris: [redirect], grant_types: ['authorization_code', 'refresh_token'] };

const provider = new Provider(`http://127.0.0.1:${port}`, {
  jwks: { keys: [key] },
  clients: [
    { client_id: 'public', token_endpoint_auth_method: 'none', ...common },
    { client_id: 'confidential', client_secret: 'a:secret', ...common },
  ],
  ttl: { AccessToken: Number(seconds), IdToken: Number(seconds) },
  issueRefreshToken: () => true,
  rotateRefreshToken: true,
  pkce: { required: () => true },
  claims: { openid: ['sub', 'roles'], profile: [] },
  findAccount: (_, name) => ({ accountId: name, claims: () => ({ sub: name, roles: roles(name) }) }),
  extraTokenClaims: (_, token) => ({ roles: roles(token.accountId) }),
  features: {
    // One client gets access tokens for the broker. Those of the other are opaque, so its ID token has to serve.
    resourceIndicators: {
      defaultResource: (_, client) => (client.clientId === 'confidential' ? 'urn:broker' : undefined),
      useGrantedResource: () => true,
      getResourceServerInfo: () => ({ scope: '', audience: 'fairlead', accessTokenFormat: 'jwt' }),
    },
  },
});
provider.listen(Number(port), '127.0.0.1', () => console.log('listening'));
