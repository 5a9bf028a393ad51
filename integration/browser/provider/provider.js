// An OpenID Connect provider for the test of single sign-on. Its login page accepts any name.
//
//     node provider.js ISSUER REDIRECT_URL
import { text } from "node:stream/consumers";
import Provider from "oidc-provider";

const [issuer, redirect] = process.argv.slice(2);
const provider = new Provider(issuer, {
  clients: [{ client_id: "console", client_secret: "hush", redirect_uris: [redirect] }],
  pkce: { required: () => true },
  claims: { email: ["email", "email_verified"], profile: ["groups"] },
  conformIdTokenClaims: false, // the ID token has the claims of all granted scopes
  features: { devInteractions: { enabled: false } },
  findAccount: (_, name) => ({
    accountId: name,
    claims: () => ({ sub: name, email: `${name}@example.org`, email_verified: true, groups: ["dev"] }),
  }),
});

provider.use(async (ctx, next) => {
  if (!ctx.path.startsWith("/interaction/")) {
    return next();
  }
  if (ctx.method === "GET") {
    ctx.type = "html";
    ctx.body = '<link rel="icon" href="data:,"><main><form method="post"><input name="name"><button>Sign in</button>';
    return;
  }

  const accountId = new URLSearchParams(await text(ctx.req)).get("name");
  const { params } = await provider.interactionDetails(ctx.req, ctx.res);
  const grant = new provider.Grant({ accountId, clientId: params.client_id });
  grant.addOIDCScope(params.scope);
  const result = { login: { accountId }, consent: { grantId: await grant.save() } };
  ctx.status = 303;
  ctx.redirect(await provider.interactionResult(ctx.req, ctx.res, result));
});

const { hostname, port } = new URL(issuer);
provider.listen(port, hostname);
