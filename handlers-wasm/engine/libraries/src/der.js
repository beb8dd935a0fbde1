export { DER } from "@noble/curves/abstract/der.js";
