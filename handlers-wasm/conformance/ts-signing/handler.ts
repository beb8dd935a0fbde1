// Signs with two libraries that need `crypto.subtle`: a request with aws4fetch, and a token with jose.

import { AwsClient } from "aws4fetch";
import { SignJWT, exportPKCS8, generateKeyPair, importJWK, importPKCS8, jwtVerify } from "jose";
import { config, required, type Handler } from "picored";

const CLAIMS = { sub: "web2" };

function sendToAws(): Promise<Response> {
  const client = new AwsClient({ accessKeyId: "test-id", secretAccessKey: "test-secret", retries: 0 });
  return client.fetch(required("url"), { method: "POST", body: "web2 is down", aws: { datetime: "20260131T120000Z" } });
}

async function signWithKey(alg: string, jwk: string): Promise<string> {
  return new SignJWT(CLAIMS).setProtectedHeader({ alg }).sign(await importJWK(JSON.parse(jwk), alg));
}

async function signAndVerify(alg: string): Promise<string | undefined> {
  const { privateKey, publicKey } = await generateKeyPair(alg, { extractable: true });
  const key = await importPKCS8(await exportPKCS8(privateKey), alg);
  const token = await new SignJWT(CLAIMS).setProtectedHeader({ alg }).sign(key);
  return (await jwtVerify(token, publicKey)).payload.sub;
}

export const handle: Handler = () => {
  if (config.url) return sendToAws();
  return config.jwk ? signWithKey(required("alg"), config.jwk) : signAndVerify(required("alg"));
};
