// The parts of the libraries that the engine uses. ../libraries/src has one file for each of these modules.

declare module "picored:engine/libraries/der.js" {
  export const DER: {
    _tlv: {
      /** Takes and returns hexadecimal digits. */
      encode(tag: number, value: string): string;
      /** Returns the first element's value, and the bytes after that element. */
      decode(tag: number, data: Uint8Array): { v: Uint8Array; l: Uint8Array };
    };
  };
}

declare module "picored:engine/libraries/nist.js" {
  type Options = { prehash: boolean; lowS: boolean };
  export interface Curve {
    Point: {
      BASE: { precompute(windowSize: number): unknown };
      fromBytes(point: Uint8Array): { toBytes(isCompressed: boolean): Uint8Array };
    };
    utils: { randomSecretKey(): Uint8Array };
    getPublicKey(secret: Uint8Array, isCompressed: boolean): Uint8Array;
    sign(hash: Uint8Array, secret: Uint8Array, options: Options): Uint8Array;
    verify(signature: Uint8Array, hash: Uint8Array, point: Uint8Array, options: Options): boolean;
  }
  export const p256: Curve, p384: Curve, p521: Curve;
}

declare module "picored:engine/libraries/ed25519.js" {
  export const ed25519: {
    Point: { BASE: { precompute(windowSize: number): unknown } };
    utils: { randomSecretKey(): Uint8Array };
    getPublicKey(secret: Uint8Array): Uint8Array;
    sign(message: Uint8Array, secret: Uint8Array): Uint8Array;
    verify(signature: Uint8Array, message: Uint8Array, point: Uint8Array, options: { zip215: boolean }): boolean;
  };
}

declare module "picored:engine/libraries/rsa.js" {
  export type Hash = (message: Uint8Array) => Uint8Array;
  export interface Signer {
    sign(key: { n: bigint; d: bigint }, message: Uint8Array): Uint8Array;
    verify(key: { n: bigint; e: bigint }, message: Uint8Array, signature: Uint8Array): boolean;
  }
  export const sha1: Hash, sha256: Hash, sha384: Hash, sha512: Hash;
  export const PKCS1_SHA1: Signer, PKCS1_SHA256: Signer, PKCS1_SHA384: Signer, PKCS1_SHA512: Signer;
  export function mgf1(hash: Hash): Hash;
  export function PSS(hash: Hash, mask: Hash, saltLength: number): Signer;
}
