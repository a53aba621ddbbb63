// The part of Cockpit's base1/cockpit.js that the page uses.

interface CockpitHttpError {
  problem?: string | null;
  status?: number;
  message: string;
}

interface CockpitHttpRequest<Data = string> {
  done(callback: (body: Data) => void): this;
  fail(callback: (error: CockpitHttpError, body?: Data) => void): this;
  stream(callback: (chunk: Data) => void): this;
  close(): void;
}

interface CockpitHttpOptions<Data = string> {
  method: string;
  path: string;
  body: Data;
  headers?: Record<string, string>;
}

interface CockpitChannel {
  send(data: Uint8Array): void;
  close(): void;
  addEventListener(event: "message", listener: (event: Event, data: Uint8Array) => void): void;
  addEventListener(event: "close", listener: (event: Event, options: { problem?: string }) => void): void;
  addEventListener(event: "control", listener: (event: Event, options: { command: string }) => void): void;
}

declare const cockpit: {
  channel(options: { payload: "stream"; unix: string; binary: true; superuser: "try" }): CockpitChannel;
  hidden: boolean;
  manifests: { virtlvm?: { config?: { run_dir?: string; hosts?: Record<string, string> } } };
  http(
    socket: string,
    options: { superuser: "try"; binary: true },
  ): { request(options: CockpitHttpOptions<Uint8Array>): CockpitHttpRequest<Uint8Array<ArrayBuffer>> };
  http(socket: string, options: { superuser?: "try" }): { request(options: CockpitHttpOptions): CockpitHttpRequest };
  addEventListener(event: "visibilitychange", listener: () => void): void;
};

declare module "*.css";
