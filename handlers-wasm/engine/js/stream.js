// ReadableStream with default readers, which libraries expect of a body. There is no piping, and chunks have no sizes.

/**
 * @typedef {{ done: boolean, value: any }} ReadResult
 * @typedef {{ enqueue(chunk: unknown): void, close(): void, error(reason: unknown): void }} Controller
 * @typedef {{ start?(controller: Controller): unknown, pull?(controller: Controller): unknown,
 *   cancel?(reason: unknown): unknown }} Source
 */

export class ReadableStream {
  /** @type {"open" | "closing" | "closed" | "failed"} */
  #state = "open";
  /** @type {unknown[]} */
  #chunks = [];
  /** @type {PromiseWithResolvers<ReadResult>[]} */
  #reads = [];
  /** @type {PromiseWithResolvers<void>} */
  #end = Promise.withResolvers();
  /** @type {object | undefined} */
  #reader;
  /** Whether the source's `start` or `pull` is running. */
  #isBusy = true;
  #pullsAgain = true;
  #source;
  #highWaterMark;
  #controller;

  /** @param {Source} source */
  constructor(source = {}, { highWaterMark = 1 } = {}) {
    this.#source = source;
    this.#highWaterMark = highWaterMark;
    this.#controller = Object.defineProperty(
      {
        enqueue: (/** @type {unknown} */ chunk) => this.#enqueue(chunk),
        close: () => this.#close(),
        error: (/** @type {unknown} */ reason) => this.#fail(reason),
      },
      "desiredSize",
      { get: () => highWaterMark - this.#chunks.length },
    );
    // A stream's failure is reported to those who read it.
    this.#end.promise.catch(() => {});
    this.#afterSource(source.start?.(this.#controller));
  }

  /** @param {Iterable<unknown> | AsyncIterable<unknown>} iterable */
  static from(iterable) {
    const iterator = (async function* () {
      yield* iterable;
    })();
    /** @param {Controller} controller */
    const pull = async (controller) => {
      const { done, value } = await iterator.next();
      if (done) controller.close();
      else controller.enqueue(value);
    };
    return new ReadableStream({ pull, cancel: () => iterator.return() }, { highWaterMark: 0 });
  }

  get locked() {
    return this.#reader !== undefined;
  }

  /** @param {unknown} [reason] */
  async cancel(reason) {
    if (this.locked) throw new TypeError("the stream is locked");
    await this.#cancel(reason);
  }

  getReader() {
    if (this.locked) throw new TypeError("the stream is locked");
    const checkLock = () => {
      if (this.#reader !== reader) throw new TypeError("the reader has been released");
    };
    const reader = {
      closed: this.#end.promise,
      read: async () => (checkLock(), this.#read()),
      cancel: async (/** @type {unknown} */ reason = undefined) => (checkLock(), this.#cancel(reason)),
      releaseLock: () => {
        if (this.#reader !== reader) return;
        this.#reader = undefined;
        for (const read of this.#reads.splice(0)) read.reject(new TypeError("the reader has been released"));
      },
    };
    this.#reader = reader;
    return reader;
  }

  /** Both branches get all chunks. Cancelling one does not affect the source. */
  tee() {
    const reader = this.getReader();
    /** @type {Promise<ReadResult>[]} */
    const results = [];
    const branch = async function* () {
      for (let index = 0; ; index++) {
        const { done, value } = await (results[index] ??= reader.read());
        if (done) return;
        yield value;
      }
    };
    return [ReadableStream.from(branch()), ReadableStream.from(branch())];
  }

  async *values({ preventCancel = false } = {}) {
    const reader = this.getReader();
    try {
      for (let result; !(result = await reader.read()).done;) yield result.value;
    } finally {
      if (!preventCancel && this.#state !== "failed") await reader.cancel();
      reader.releaseLock();
    }
  }

  [Symbol.asyncIterator]() {
    return this.values();
  }

  get [Symbol.toStringTag]() {
    return "ReadableStream";
  }

  /** @returns {Promise<ReadResult>} */
  #read() {
    if (this.#state === "closed" || this.#state === "failed") {
      return this.#end.promise.then(() => ({ done: true, value: undefined }));
    }
    /** @type {PromiseWithResolvers<ReadResult>} */
    const read = Promise.withResolvers();
    this.#reads.push(read);
    this.#deliver();
    return read.promise;
  }

  /** @param {unknown} chunk */
  #enqueue(chunk) {
    if (this.#state !== "open") throw new TypeError("the stream is closed");
    this.#chunks.push(chunk);
    this.#deliver();
  }

  #close() {
    if (this.#state !== "open") throw new TypeError("the stream is closed");
    this.#state = "closing";
    this.#deliver();
  }

  /** @param {unknown} reason */
  #fail(reason) {
    if (this.#state === "closed" || this.#state === "failed") return;
    this.#state = "failed";
    for (const waiting of [...this.#reads.splice(0), this.#end]) waiting.reject(reason);
  }

  /** @param {unknown} reason */
  async #cancel(reason) {
    if (this.#state === "closed" || this.#state === "failed") return this.#end.promise;
    this.#chunks = [];
    this.#state = "closing";
    this.#deliver();
    await this.#source.cancel?.(reason);
  }

  /** Gives chunks to waiting reads. Then it ends the stream, or asks the source for more. */
  #deliver() {
    while (this.#chunks.length > 0 && this.#reads.length > 0) {
      this.#reads.shift()?.resolve({ done: false, value: this.#chunks.shift() });
    }
    if (this.#state === "closing" && this.#chunks.length === 0) {
      this.#state = "closed";
      for (const read of this.#reads.splice(0)) read.resolve({ done: true, value: undefined });
      this.#end.resolve();
    }
    if (this.#state !== "open" || (this.#reads.length === 0 && this.#chunks.length >= this.#highWaterMark)) return;
    this.#pullsAgain = this.#isBusy;
    if (this.#isBusy) return;
    this.#isBusy = true;
    this.#afterSource(new Promise((resolve) => resolve(this.#source.pull?.(this.#controller))));
  }

  /** @param {unknown} result of `start` or `pull` */
  #afterSource(result) {
    Promise.resolve(result).then(
      () => {
        this.#isBusy = false;
        if (this.#pullsAgain) this.#deliver();
      },
      (reason) => this.#fail(reason),
    );
  }
}
