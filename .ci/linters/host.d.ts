// The host functions that the JavaScript SDK and its users call, as componentize-qjs maps them from wit/handler.wit.

declare module "picored:handler/cluster" {
  type Endpoint = { member: string; address: string; port: number; attributes: [string, string][] };
  const cluster: {
    apps(): string[];
    endpoints(app: string): { revision: string; endpoints: Endpoint[]; attributes: [string, string][] };
  };
  export default cluster;
}

declare module "picored:handler/http" {
  type Content = { headers: [string, string][]; body: Uint8Array };
  const http: { fetch(request: { method: string; url: string } & Content): { status: number } & Content };
  export default http;
}

declare module "picored:handler/local" {
  const local: {
    files(): string[];
    actions(): string[];
    put(file: string, text: string): boolean;
    run(action: string, args: string[]): void;
  };
  export default local;
}

declare module "picored:handler/values" {
  const values: { keys(): string[]; get(key: string): { text: string; revision: string } | null };
  export default values;
}

declare module "wasi:config/store@0.2.0-rc.1" {
  const store: { get(key: string): string | null };
  export default store;
}

declare module "wasi:logging/logging@0.1.0-draft" {
  type Level = "trace" | "debug" | "info" | "warn" | "error" | "critical";
  const logging: { log(level: Level, context: string, message: string): void };
  export default logging;
}
