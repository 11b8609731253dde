const { recommended } = require("@eslint/js").configs;
const { browser, node } = require("globals");

module.exports = [
  recommended,
  { files: ["tests/**"], languageOptions: { sourceType: "commonjs", globals: node } },
  // These tests hand functions to the browser.
  { files: ["tests/clients/browser/**"], languageOptions: { globals: browser } },
  { files: ["src/**"], languageOptions: { sourceType: "module", globals: browser } },
  { files: ["docs/examples/**"], languageOptions: { sourceType: "module", globals: node } },
];
