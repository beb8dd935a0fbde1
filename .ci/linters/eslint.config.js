import js from "@eslint/js";

// Handlers run in QuickJS, so they have only the globals of ECMAScript.
export default [js.configs.recommended];
