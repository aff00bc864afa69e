// CommonJS, because only `require` finds the packages in the cache, through NODE_PATH.
module.exports = [require("@eslint/js").configs.recommended, ...require("typescript-eslint").configs.recommended];
