// A real OpenID provider on loopback: node provider.mjs LIFETIME_SECONDS. It prints its address.
// POST /rotate makes it sign with a new key at once, which it has not published before.
import { generateKeyPairSync } from "node:crypto";
import { createServer } from "node:http";
import Provider from "oidc-provider";

const keys = [];
let handle;

function rotate() {
  const { privateKey } = generateKeyPairSync("rsa", { modulusLength: 2048 });
  const kid = `key-${keys.length}`;
  keys.unshift({ ...privateKey.export({ format: "jwk" }), kid });
  const resource = { scope: "kafka", audience: "kafka", accessTokenFormat: "jwt", jwt: { sign: { alg: "RS256", kid } } };
  const grant = { grant_types: ["client_credentials"], redirect_uris: [], response_types: [] };
  handle = new Provider(address(), {
    jwks: { keys },
    clients: [{ client_id: "app", client_secret: "secret", ...grant }],
    ttl: { ClientCredentials: Number(process.argv[2]) },
    features: {
      devInteractions: { enabled: false },
      clientCredentials: { enabled: true },
      resourceIndicators: { enabled: true, defaultResource: () => "urn:kafka", getResourceServerInfo: () => resource },
    },
  }).callback();
}

const address = () => `http://127.0.0.1:${server.address().port}`;
const server = createServer((request, response) => {
  if (request.url !== "/rotate") return handle(request, response);
  rotate();
  response.end();
});
server.listen(0, "127.0.0.1", () => {
  rotate();
  console.log(address());
});
