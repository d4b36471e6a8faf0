// The lint rules of the package: the type-aware recommendations of typescript-eslint, which find unhandled promises.
import js from "@eslint/js";
import ts from "typescript-eslint";

export default ts.config(
  { ignores: ["build"] },
  {
    files: ["**/*.ts", "**/*.mts"],
    extends: [js.configs.recommended, ts.configs.recommendedTypeChecked],
    languageOptions: { parserOptions: { project: "./tsconfig.json", tsconfigRootDir: import.meta.dirname } },
    rules: {
      eqeqeq: ["error", "smart"],
      "max-len": ["error", 140],
      "no-console": "error",
      // The test runner awaits these itself.
      "@typescript-eslint/no-floating-promises": [
        "error",
        { allowForKnownSafeCalls: [{ from: "package", package: "node:test", name: ["test", "it", "describe", "suite"] }] },
      ],
      "@typescript-eslint/no-unused-vars": ["error", { argsIgnorePattern: "^_", varsIgnorePattern: "^_" }],
    },
  },
  {
    // Fake timers replace these globals, so the main thread uses those of src/timing.ts.
    files: ["src/**/*.ts"],
    ignores: ["src/thread/**"],
    rules: {
      "no-restricted-globals": [
        "error", "setTimeout", "clearTimeout", "setInterval", "setImmediate", "clearImmediate", "queueMicrotask", "performance",
      ],
    },
  },
);
