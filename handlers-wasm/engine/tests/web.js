// Checks the web APIs that need no network. It is a script, and it also runs in Node, which confirms the expectations.

/** @type {string[]} */
const failures = [];
let count = 0;

/** @type {(actual: () => unknown, expected: unknown) => Promise<void>} */
async function check(actual, expected) {
  count++;
  let found;
  try {
    found = await actual();
  } catch (error) {
    found = `throws ${error.name}`;
  }
  if (JSON.stringify(found) !== JSON.stringify(expected)) failures.push(`${actual} gives ${JSON.stringify(found)}`);
}

const URL_TEXT = "https://example.org/";
/** @type {(...list: number[]) => Uint8Array} */
const bytes = (...list) => Uint8Array.from(list);
/** @type {(milliseconds: number) => Promise<void>} */
const sleep = (milliseconds) => new Promise((resolve) => setTimeout(resolve, milliseconds));
/** @type {(value: unknown) => any} */
const untyped = (value) => value;

async function encoding() {
  await check(() => [...new TextEncoder().encode("aä€🌍")], [97, 195, 164, 226, 130, 172, 240, 159, 140, 141]);
  await check(() => [...new TextEncoder().encode("\ud800a\udc00")], [239, 191, 189, 97, 239, 191, 189]);
  await check(() => new TextEncoder().encode().length, 0);
  await check(() => new TextEncoder().encodeInto("a🌍ä", new Uint8Array(6)), { read: 3, written: 5 });
  await check(() => new TextDecoder().decode(), "");
  await check(() => new TextDecoder().decode(bytes(239, 187, 191, 97)), "a");
  await check(() => new TextDecoder("UTF8", { ignoreBOM: true }).decode(bytes(239, 187, 191)), "\ufeff");
  await check(() => new TextDecoder().decode(new DataView(bytes(97, 98, 99).buffer, 1, 1)), "b");
  await check(() => new TextDecoder("utf-8", { fatal: true }).decode(bytes(237, 160, 128)), "throws TypeError");
  await check(() => new TextDecoder("nonsense"), "throws RangeError");
  await check(() => [btoa("\xff\0a"), atob("/wBh")], ["/wBh", "\xff\0a"]);
  await check(() => btoa("€"), "throws InvalidCharacterError");
}

async function headers() {
  const several = () =>
    new Headers([
      ["B", " 1 "],
      ["a", "2"],
      ["b", "3"],
      ["Set-Cookie", "x"],
      ["set-cookie", "y"],
    ]);
  await check(
    () => [...several()],
    [
      ["a", "2"],
      ["b", "1, 3"],
      ["set-cookie", "x"],
      ["set-cookie", "y"],
    ],
  );
  await check(() => [several().get("B"), several().get("c"), several().has("A")], ["1, 3", null, true]);
  await check(() => several().getSetCookie(), ["x", "y"]);
  await check(() => [...new Headers(new Headers({ a: untyped(1) })).values()], ["1"]);
  await check(() => new Headers({ "a b": "" }), "throws TypeError");
  await check(() => new Headers({ a: "1\r\nb: 2" }), "throws TypeError");
  await check(() => new Headers([["a"]]), "throws TypeError");
  await check(
    () => {
      const changed = several();
      changed.set("b", "4");
      changed.delete("SET-COOKIE");
      return Object.fromEntries(changed);
    },
    { a: "2", b: "4" },
  );
}

async function bodies() {
  /** @param {BodyInit} body */
  const sent = async (body) => {
    const request = new Request(URL_TEXT, { method: "post", body });
    return [request.method, request.headers.get("content-type"), await request.text()];
  };
  await check(() => sent("ä"), ["POST", "text/plain;charset=UTF-8", "ä"]);
  await check(() => sent(bytes(97, 98, 99).subarray(1)), ["POST", null, "bc"]);
  await check(
    () => sent(new URLSearchParams({ a: "b c" })),
    ["POST", "application/x-www-form-urlencoded;charset=UTF-8", "a=b+c"],
  );
  await check(() => sent(new Blob(["a", bytes(98), new Blob(["c"])], { type: "A/B" })), ["POST", "a/b", "abc"]);
  await check(async () => {
    const form = new FormData();
    form.append('a"', "1\n2");
    form.append("f", new Blob(["x"]), "f.txt");
    const [, type, text] = await sent(form);
    return text
      ?.replaceAll(`${type?.split("=")[1]}`, "B")
      .trim()
      .split("\r\n");
  }, [
    "--B",
    'Content-Disposition: form-data; name="a%22"',
    "",
    "1",
    "2",
    "--B",
    'Content-Disposition: form-data; name="f"; filename="f.txt"',
    "Content-Type: application/octet-stream",
    "",
    "x",
    "--B--",
  ]);
  await check(() => new Blob(["abcd"]).slice(1, -1).text(), "bc");
  await check(() => new Request(URL_TEXT, { body: "a" }), "throws TypeError");
  await check(() => new Request("/relative"), "throws TypeError");
  await check(() => new Request("https://user:password@example.org"), "throws TypeError");
  await check(async () => {
    const first = new Request(URL_TEXT, { method: "PUT", body: "a", headers: { b: "c" }, redirect: "manual" });
    const [copy, next] = [first.clone(), new Request(first)];
    return [first.bodyUsed, await copy.text(), await next.text(), next.method, next.redirect, next.headers.get("b")];
  }, [true, "a", "a", "PUT", "manual", "c"]);
  await check(async () => {
    const response = Response.json({ a: 1 }, { status: 404 });
    return [response.ok, response.headers.get("content-type"), await response.clone().json(), response.bodyUsed];
  }, [false, "application/json", { a: 1 }, false]);
  await check(async () => {
    const response = new Response("a");
    await response.text();
    return response.text();
  }, "throws TypeError");
  await check(async () => (await new Response().arrayBuffer()).byteLength, 0);
  await check(() => new Response("\ufeff1").json(), 1);
  await check(() => new Response("{").json(), "throws SyntaxError");
  await check(() => new Response("a", { status: 204 }), "throws TypeError");
  await check(() => new Response(null, { status: 99 }), "throws RangeError");
  await check(() => ((it) => [it.status, it.type, it.ok])(Response.error().clone()), [0, "error", false]);
  await check(() => ((it) => [it.status, ...it.headers])(Response.redirect(URL_TEXT)), [302, ["location", URL_TEXT]]);
  await check(() => Response.redirect(URL_TEXT, 200), "throws RangeError");
}

async function streams() {
  /** @param {ReadableStream | null} stream */
  const chunks = async (stream) => {
    const all = [];
    for await (const chunk of stream ?? []) all.push(`${chunk}`);
    return all;
  };
  await check(() => new Response().body, null);
  await check(async () => {
    const response = new Response("ab");
    return [response.body === response.body, response.bodyUsed, await chunks(response.body), response.bodyUsed];
  }, [true, false, ["97,98"], true]);
  await check(async () => {
    const response = new Response(ReadableStream.from([bytes(97), bytes(98)]));
    return [await response.clone().text(), await response.text(), response.headers.has("content-type")];
  }, ["ab", "ab", false]);
  await check(() => new Response(ReadableStream.from([untyped(1)])).text(), "throws TypeError");
  await check(
    () => Promise.all(ReadableStream.from([1, 2]).tee().map(chunks)),
    [
      ["1", "2"],
      ["1", "2"],
    ],
  );
  await check(() => chunks(new ReadableStream({ pull: () => Promise.reject(new RangeError()) })), "throws RangeError");
  await check(async () => {
    let [pulls, reason] = [0, untyped(null)];
    const stream = new ReadableStream(
      { pull: (controller) => controller.enqueue(++pulls), cancel: (given) => void (reason = given) },
      { highWaterMark: 2 },
    );
    const reader = stream.getReader();
    const { value } = await reader.read();
    await sleep(1);
    await reader.cancel("enough");
    return [value, pulls, reason, stream.locked, (await reader.read()).done];
  }, [1, 3, "enough", true, true]);
  await check(() => {
    const stream = new ReadableStream();
    stream.getReader();
    stream.getReader();
  }, "throws TypeError");
}

async function pipes() {
  /** @type {(chunks: unknown[], ...pairs: ReadableWritablePair[]) => Promise<any[]>} */
  const piped = async (chunks, ...pairs) => {
    /** @type {unknown[]} */
    const all = [];
    const stream = pairs.reduce((source, pair) => source.pipeThrough(pair), ReadableStream.from(chunks));
    await stream.pipeTo(new WritableStream({ write: (chunk) => all.push(chunk) }));
    return all;
  };
  /** @type {(chunks: Uint8Array[], format: CompressionFormat) => Promise<string>} */
  const inflated = async (chunks, format) =>
    (await piped(chunks, new DecompressionStream(format), new TextDecoderStream())).join("");
  await check(() => piped([1, 2], new TransformStream({ transform: (n, output) => output.enqueue(2 * n) })), [2, 4]);
  const halves = ["a\ud83c", "\udf0d\ud83c"];
  await check(async () => (await piped(halves, new TextEncoderStream())).join(), "97,240,159,140,141,239,191,189");
  await check(() => piped([bytes(97, 195), bytes(164, 195)], new TextDecoderStream()), ["a", "ä", "\ufffd"]);
  await check(() => piped([bytes(195)], new TextDecoderStream("utf-8", { fatal: true })), "throws TypeError");
  const text = Array.from({ length: 20000 }, (_, index) => index).join();
  for (const format of /** @type {const} */ (["gzip", "deflate", "deflate-raw"])) {
    const deflated = () => piped([text, text], new TextEncoderStream(), new CompressionStream(format));
    await check(async () => (await inflated(await deflated(), format)) === text + text, true);
  }
  const zlib = [120, 156, 75, 76, 74, 6, 0, 2, 77, 1, 39];
  await check(() => inflated(zlib.map((byte) => bytes(byte)), "deflate"), "abc");
  await check(() => inflated([bytes(...zlib.slice(2, -4))], "deflate-raw"), "abc");
  for (const broken of [zlib.slice(0, -1), zlib.with(-1, 0)]) {
    await check(() => inflated([bytes(...broken)], "deflate").catch(() => "refused"), "refused");
  }
  await check(() => new CompressionStream(untyped("zip")), "throws TypeError");
  await check(async () => {
    const blob = new Blob(["abc"]);
    const reader = blob.stream().getReader({ mode: "byob" });
    const read = async () => `${(await reader.read(new Uint8Array(2))).value}`;
    return [await read(), await read(), await blob.text()];
  }, ["97,98", "99", "abc"]);
  await check(() => new Response(new Blob().stream()).text(), "");
}

async function forms() {
  /** @type {(type: string, body: string) => Promise<unknown>} */
  const parsed = async (type, body) => [...(await new Response(body, { headers: { "content-type": type } }).formData())];
  const [type, part] = ['Multipart/Form-Data; boundary="B"', '--B\r\ncontent-disposition: form-data; name="a"\r\n\r\n1\r\n'];
  await check(() => parsed("application/x-www-form-urlencoded; charset=utf-8", "a=b+%C3%A4"), [["a", "b ä"]]);
  await check(() => parsed(type, `${part}--B--`), [["a", "1"]]);
  await check(() => parsed(type, part), "throws TypeError");
  await check(() => parsed("multipart/form-data", `${part}--B--`), "throws TypeError");
  await check(() => parsed("text/plain", "a=b"), "throws TypeError");
  await check(async () => {
    const form = new FormData();
    form.append("ä", "\r\n--");
    form.append("empty", "");
    form.append("f", new Blob([bytes(0, 255, 13, 10)], { type: "a/b" }), "a; name=b");
    const copy = await new Response(form).formData();
    const file = /** @type {File} */ (copy.get("f"));
    return [copy.get("ä"), copy.get("empty"), file.name, file.type, ...new Uint8Array(await file.arrayBuffer())];
  }, ["\r\n--", "", "a; name=b", "a/b", 0, 255, 13, 10]);
}

async function searchParams() {
  await check(
    () => [...new URLSearchParams("?a=1&&b&=c&d=e=f+%2B%zz%ff")],
    [
      ["a", "1"],
      ["b", ""],
      ["", "c"],
      ["d", "e=f +%zz\ufffd"],
    ],
  );
  await check(
    () => `${new URLSearchParams({ "a b": "~!*'()-._ä&=\ud800" })}`,
    "a+b=%7E%21*%27%28%29-._%C3%A4%26%3D%EF%BF%BD",
  );
  await check(() => {
    const url = new URL("https://example.org/?b=1&a=2&b=3&c=4&a=5#x");
    const params = url.searchParams;
    params.set("b", "6");
    params.delete("a", "5");
    params.sort();
    const sorted = url.href;
    url.search = "z=1";
    const size = params.size;
    params.delete("z");
    return [sorted, size, url.href];
  }, ["https://example.org/?a=2&b=6&c=4#x", 1, "https://example.org/#x"]);
  await check(() => JSON.stringify([new URL("a", URL_TEXT), URL.canParse("a")]), '["https://example.org/a",false]');
}

async function timers() {
  await check(async () => {
    /** @type {string[]} */
    const order = [];
    setTimeout((word) => order.push(word), 1000, "late");
    clearTimeout(setTimeout(() => order.push("cleared"), 1));
    setTimeout(() => (order.push("first"), queueMicrotask(() => order.push("its microtask"))));
    setTimeout(() => order.push("second"));
    Promise.resolve().then(() => order.push("microtask"));
    await sleep(1100);
    return order;
  }, ["microtask", "first", "its microtask", "second", "late"]);
  await check(async () => {
    let ticks = 0;
    await new Promise((resolve) => {
      const id = setInterval(() => ++ticks === 3 && resolve(clearInterval(id)), 1);
    });
    await sleep(10);
    return ticks;
  }, 3);
  await check(() => setTimeout(untyped("code")), "throws TypeError");
}

async function signals() {
  await check(() => {
    /** @type {string[]} */
    const calls = [];
    const controller = new AbortController();
    const removed = () => calls.push("removed");
    controller.signal.onabort = (event) => calls.push(event.type);
    controller.signal.addEventListener("abort", removed);
    controller.signal.addEventListener("abort", { handleEvent: () => calls.push("object") });
    controller.signal.removeEventListener("abort", removed);
    controller.abort();
    controller.abort("again");
    return [calls, controller.signal.reason.name];
  }, [["abort", "object"], "AbortError"]);
  await check(() => {
    const controller = new AbortController();
    const any = AbortSignal.any([new AbortController().signal, controller.signal]);
    const before = any.aborted;
    controller.abort("why");
    return [before, any.reason];
  }, [false, "why"]);
  await check(async () => {
    const signal = AbortSignal.timeout(1);
    await sleep(20);
    signal.throwIfAborted();
  }, "throws TimeoutError");
  await check(() => fetch(URL_TEXT, { signal: AbortSignal.abort() }), "throws AbortError");
  await check(() => {
    const target = new EventTarget();
    let calls = 0;
    target.addEventListener("a", (event) => (calls++, event.preventDefault()), { once: true });
    return [1, 2].map(() => target.dispatchEvent(new Event("a", { cancelable: true }))).concat(calls === 1);
  }, [false, true, true]);
}

async function clones() {
  await check(() => {
    const shared = bytes(1, 2, 3);
    const value = {
      map: new Map([[1, new Set([new Date(5)])]]),
      views: [shared, shared.subarray(1)],
      self: {},
      re: /a/g,
    };
    value.self = value;
    const copy = structuredClone(value);
    copy.views[1][0] = 9;
    return [
      copy.self === copy,
      [...(copy.map.get(1) ?? [])][0].getTime(),
      [...copy.views[0]],
      [...shared],
      `${copy.re}`,
    ];
  }, [true, 5, [1, 9, 3], [1, 2, 3], "/a/g"]);
  await check(() => {
    const copy = structuredClone(new RangeError("a", { cause: [1] }));
    return [copy instanceof RangeError, copy.message, copy.cause];
  }, [true, "a", [1]]);
  await check(() => Object.keys(structuredClone(JSON.parse('{"__proto__": 1}'))), ["__proto__"]);
  await check(() => {
    const { buffer } = Uint8Array.of(1, 2);
    return [...new Uint8Array(structuredClone(buffer, { transfer: [buffer] })), buffer.byteLength];
  }, [1, 2, 0]);
  await check(() => structuredClone(new Blob(["a"])).text(), "a");
  await check(() => structuredClone({ f() {} }), "throws DataCloneError");
  await check(() => structuredClone(Promise.resolve()), "throws DataCloneError");
}

async function random() {
  await check(() => /^[\da-f]{8}-[\da-f]{4}-4[\da-f]{3}-[89ab][\da-f]{3}-[\da-f]{12}$/.test(crypto.randomUUID()), true);
  await check(() => new Set(crypto.getRandomValues(new Uint8Array(65536))).size, 256);
  await check(() => {
    const words = new Uint32Array(6);
    crypto.getRandomValues(words.subarray(1, 5));
    return [words[0], words.some(Boolean), words[5]];
  }, [0, true, 0]);
  await check(() => crypto.getRandomValues(new Uint8Array(65537)), "throws QuotaExceededError");
  await check(() => crypto.getRandomValues(new Float32Array(1)), "throws TypeMismatchError");
}

export default async function () {
  for (const group of [encoding, headers, bodies, streams, pipes, forms, searchParams, timers, signals, clones, random])
    await group();
  if (failures.length > 0) throw new Error(failures.join("\n"));
  return `${count} checks pass`;
}
