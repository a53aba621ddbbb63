import type { Schemas } from "./types.ts";

const encode = (text: string) => new TextEncoder().encode(text);

/** The VNC stream of a guest, in the shape of the WebSocket that noVNC expects. */
export class DisplaySocket {
  binaryType = "arraybuffer";
  protocol = "";
  readyState = "connecting";
  onopen: (() => void) | null = null;
  onerror: (() => void) | null = null;
  onclose: ((event: { code: number }) => void) | null = null;
  onmessage: ((event: { data: ArrayBuffer }) => void) | null = null;
  /** Why the stream could not be opened. */
  problem?: string;

  private readonly channel;
  private response = new Uint8Array();

  constructor(socket: string, guest: string) {
    const body = JSON.stringify({ guest, vnc: true } satisfies Schemas["ConsoleRequest"]);
    const head = ["Host: virtlvmd", "Connection: Upgrade", "Upgrade: virtlvm-console", `Content-Length: ${encode(body).length}`];
    this.channel = cockpit.channel({ payload: "stream", unix: socket, binary: true, superuser: "try" });
    this.channel.addEventListener("message", (_, data) => this.receive(data));
    this.channel.addEventListener("control", (_, { command }) => command === "done" && this.close());
    this.channel.addEventListener("close", (_, { problem }) => {
      this.problem ??= problem;
      this.readyState = "closed";
      this.onclose?.({ code: 1000 });
    });
    this.channel.send(encode(["POST /v1/guests/console HTTP/1.1", ...head, "", body].join("\r\n")));
  }

  send(data: Uint8Array) {
    this.channel.send(data.slice()); // noVNC reuses its buffer
  }

  close() {
    this.channel.close();
  }

  private receive(data: Uint8Array) {
    if (this.readyState === "open") {
      this.onmessage?.({ data: data.slice().buffer });
      return;
    }
    this.response = new Uint8Array([...this.response, ...data]);
    const [head = "", body] = new TextDecoder().decode(this.response).split("\r\n\r\n");
    if (body !== undefined && head.startsWith("HTTP/1.1 101")) {
      this.readyState = "open";
      this.onopen?.();
      this.receive(this.response.subarray(head.length + 4));
    } else if (body?.endsWith("}\n")) {
      this.problem = (JSON.parse(body) as Schemas["Error"]).message;
      this.close();
    }
  }
}
