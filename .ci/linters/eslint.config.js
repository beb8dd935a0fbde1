import js from "@eslint/js";
import typescript from "typescript-eslint";

export default [
  js.configs.recommended,
  ...typescript.configs.recommended.map((config) => ({ ...config, files: ["**/*.ts"] })),
  // tsc finds undefined names, and knows which globals the script engine has.
  { rules: { "no-undef": "off" } },
  // The web's standards define these patterns by their control characters.
  { files: ["handlers-wasm/engine/**"], rules: { "no-control-regex": "off" } },
  // Declarations of the web's globals need these forms.
  {
    files: ["**/*.d.ts"],
    rules: {
      "no-var": "off",
      "@typescript-eslint/no-empty-object-type": "off",
      "@typescript-eslint/no-explicit-any": "off",
      "@typescript-eslint/no-unsafe-declaration-merging": "off",
      "@typescript-eslint/no-unused-vars": "off",
    },
  },
];
