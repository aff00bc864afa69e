// The holder of ../lifetime.py, in CommonJS.
const { start } = require("ottla");

start().then((broker) => {
  console.log(broker.ready.dataDir);
  process.stdin.resume();
});
