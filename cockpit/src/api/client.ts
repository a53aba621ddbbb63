import type { Body, GetRoute, PostRoute, Query, Remedy, Result, Schemas } from "./types.ts";

/** A failed request. `kind` is the daemon's error kind, "timeout", or absent if the connection failed. */
export class ApiError extends Error {
  readonly kind?: string;
  readonly remedies?: Remedy[];

  constructor(message: string, kind?: string, remedies?: Remedy[]) {
    super(message);
    this.kind = kind;
    this.remedies = remedies;
  }

  /** Whether the daemon has certainly refused the request. */
  get answered() {
    return !["timeout", "unknown", undefined].includes(this.kind);
  }
}

function toError(socket: string, error: CockpitHttpError, body = ""): ApiError {
  if (!error.status) return new ApiError(`cannot connect to ${socket}: ${error.problem ?? error.message}`);
  try {
    const { kind, message, remedies } = JSON.parse(body) as Schemas["Error"];
    return new ApiError(message, kind, remedies);
  } catch {
    return new ApiError(body || error.message, "internal");
  }
}

function pathOf(route: string, { id, ...parameters }: { id?: number }): string {
  const query = new URLSearchParams(Object.entries<string>(parameters).filter(([, value]) => value)).toString();
  return route.replace("{id}", String(id)) + (query && `?${query}`);
}

const blobSize = 1 << 20;

/** The HTTP API on one of virtlvmd's sockets. */
export class Client {
  readonly writable: boolean;
  readonly socket: string;
  private readonly http;

  constructor(writable: boolean) {
    this.writable = writable;
    const directory = cockpit.manifests.virtlvm?.config?.run_dir ?? "/run/virtlvm";
    this.socket = `${directory}/${writable ? "virtlvm.sock" : "virtlvm-ro.sock"}`;
    this.http = cockpit.http(this.socket, writable ? { superuser: "try" } : {});
  }

  get<Route extends GetRoute>(route: Route, parameters?: Query<Route>): Promise<Result<Route>> {
    return this.send({ method: "GET", path: pathOf(route, parameters ?? {}), body: "" });
  }

  /**
   * Posts a request. With an idempotency `key`, a repeated submission returns the first command. Plans with the same `display`
   * token share one survey of the cluster.
   */
  post<Route extends PostRoute>(
    route: Route,
    body: Body<Route>,
    { key, display, ...parameters }: { id?: number; host?: string; key?: string; display?: string } = {},
  ): Promise<Result<Route, "post">> {
    const headers = {
      "Content-Type": "application/json",
      ...(key && { "Idempotency-Key": key }),
      ...(display && { "Virtlvm-Display": display }),
    };
    return this.send({ method: "POST", path: pathOf(route, parameters), body: JSON.stringify(body), headers });
  }

  /** Posts a request whose response is a file. It is collected in blobs, which the browser can move out of its memory. */
  download<Route extends PostRoute>(
    route: Route,
    body: Body<Route>,
    progress: (bytes: number) => void,
    signals: AbortSignal[],
  ): Promise<Blob> {
    for (const signal of signals) signal.throwIfAborted();
    const request = cockpit.http(this.socket, { superuser: "try", binary: true }).request({
      method: "POST",
      path: route,
      body: new TextEncoder().encode(JSON.stringify(body)),
      headers: { "Content-Type": "application/json" },
    });
    const blobs: Blob[] = [];
    const chunks: Uint8Array<ArrayBuffer>[] = [];
    let received = 0;
    return new Promise((resolve, reject) => {
      function cancel() {
        reject(new ApiError("the download was cancelled"));
        request.close();
      }
      for (const signal of signals) signal.addEventListener("abort", cancel);
      request
        .stream((chunk) => {
          chunks.push(chunk);
          received += chunk.length;
          if (received < blobs.length * blobSize) return; // never for the first chunk
          blobs.push(new Blob(chunks.splice(0)));
          progress(received);
        })
        .done(() => resolve(new Blob([...blobs, ...chunks], { type: "application/octet-stream" })))
        .fail((error, text) => reject(toError(this.socket, error, new TextDecoder().decode(text))));
    });
  }

  /** Calls `changed` for events and `ended` when the stream breaks. Returns a function that closes the stream. */
  follow(changed: () => void, ended: () => void): () => void {
    const request = this.http.request({ method: "GET", path: "/v1/events?follow=true", body: "" });
    request
      .stream((chunk) => {
        if (/[^:\s]/.test(chunk)) changed(); // not only a keep-alive comment
      })
      .done(ended)
      .fail(ended);
    return () => request.close();
  }

  private async send<T>(options: CockpitHttpOptions): Promise<T> {
    // systemd accepts connections for a daemon that hangs, so old data would otherwise remain on the page.
    const seconds = options.path === "/v1/version" ? 10 : 600;
    const request = this.http.request(options);
    let timer: ReturnType<typeof setTimeout> | undefined;
    const body = await new Promise<string>((resolve, reject) => {
      request.done(resolve).fail((error, text) => reject(toError(this.socket, error, text)));
      timer = setTimeout(() => {
        reject(new ApiError(`no response on ${this.socket} within ${seconds} seconds`, "timeout"));
        request.close();
      }, 1000 * seconds);
    }).finally(() => clearTimeout(timer));
    return JSON.parse(body) as T;
  }
}
