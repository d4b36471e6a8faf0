// hillock work demo.v1.Upper --keep --exec 'node kept_worker.js'
const work = async (payload, task) => payload.toString().toUpperCase();

let chunks = [], has = 0, start = 0, end = Infinity;
process.stdin.on("data", async (chunk) => {
  chunks.push(chunk);
  if (!start && chunk.includes("\n")) {
    start = has + chunk.indexOf("\n") + 1;
    end = start + parseInt(Buffer.concat(chunks).toString("ascii", 0, start));
  }
  if ((has += chunk.length) < end) return;
  const all = Buffer.concat(chunks), payload = all.subarray(start), task = JSON.parse(all.subarray(all.indexOf(" "), start));
  [chunks, has, start, end] = [[], 0, 0, Infinity];
  const [status, result] = await work(payload, task).then((result) => [0, result], (error) => [75, String(error)]);
  process.stdout.write(`${status} ${Buffer.byteLength(result)}\n`);
  process.stdout.write(result);
});
