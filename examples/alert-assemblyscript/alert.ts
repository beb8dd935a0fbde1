// Posts each event to the chat webhook in the setting `url`.

function quote(text: string): string {
  return `"${text.replaceAll("\\", "\\\\").replaceAll('"', '\\"').replaceAll("\n", "\\n")}"`;
}

function readLine(): string {
  const buffer = new ArrayBuffer(4096);
  let line = "";
  while (!line.endsWith("\n")) line += String.UTF8.decode(buffer.slice(0, process.stdin.read(buffer)));
  return line;
}

readLine(); // The environment has all that this program needs of the input.
const env = process.env;
const message = env.get("PICORED_MESSAGE");
const text = message != "" ? message : `${env.get("PICORED_EVENT")} ${env.get("PICORED_MEMBER")}`;
const url = quote(env.get("PICORED_CONFIG_URL"));
const body = quote(`{"text":${quote(text)}}`);
console.log(`{"http":{"method":"POST","url":${url},"headers":{"content-type":"application/json"},"body":${body}}}`);
const answer = readLine();
if (!answer.includes('"ok":true')) {
  process.stderr.write(`not sent: ${answer}`);
  process.exit(1);
}
console.log('{"result":{"changed":true,"text":"sent"}}');
