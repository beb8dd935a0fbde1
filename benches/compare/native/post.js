// A handler for serf that posts its event, for ../one_post.py. `node:http` loads more quickly than `fetch`.
const options = { method: "POST", headers: { "content-type": "application/json" } };
const request = require("node:http").request("http://127.0.0.1:8090/", options, (response) => response.resume());
request.end(JSON.stringify({ text: process.env.SERF_EVENT }));
