// The part of Cockpit's base1/cockpit.js that the page uses.

interface CockpitHttpError {
  problem?: string | null;
  status?: number;
  message: string;
}

interface CockpitHttpRequest {
  done(callback: (body: string) => void): this;
  fail(callback: (error: CockpitHttpError, body?: string) => void): this;
  stream(callback: (chunk: string) => void): this;
  close(): void;
}

interface CockpitHttpOptions {
  method: string;
  path: string;
  body: string;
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
  http(socket: string, options: { superuser?: "try" }): { request(options: CockpitHttpOptions): CockpitHttpRequest };
  addEventListener(event: "visibilitychange", listener: () => void): void;
};

declare module "*.css";
