// CommonJS, because only `require` finds the packages in the cache, through NODE_PATH.
module.exports = [
  require("@eslint/js").configs.recommended,
  ...require("typescript-eslint").configs.recommended.map((config) => ({ ...config, files: ["**/*.{ts,tsx,mts,cts}"] })),
  { files: ["**/*.{js,jsx,mjs,cjs}"], languageOptions: { parserOptions: { ecmaFeatures: { jsx: true } } } },
  { ignores: ["src/console/assets/**"], languageOptions: { globals: require("globals").node } },
  // These scripts share their top-level names. tsc sees them together, and finds the undefined ones.
  { files: ["src/console/assets/**/*.js"], languageOptions: { sourceType: "script" }, rules: { "no-undef": "off" } },
];
