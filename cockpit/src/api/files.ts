import { ApiError, type Client } from "./client.ts";
import type { Schemas } from "./types.ts";

export type GuestFile = Schemas["GuestFile"];

/** Shows a GuestPath, or a part of one. Invalid bytes and invisible characters appear as escapes. */
export function displayPath(path: string): string {
  return path
    .replaceAll("\\", "\\\\")
    .replace(/%([0-9A-F]{2})/g, (_, hex: string) => (hex === "25" ? "%" : `\\x${hex.toLowerCase()}`))
    .replaceAll("\n", "\\n")
    .replace(/[\p{Cc}\p{Cf}\p{Zl}\p{Zp}]/gu, (character) => `\\u{${(character.codePointAt(0) ?? 0).toString(16)}}`);
}

export const baseName = (path: string) => path.slice(path.lastIndexOf("/") + 1);

/** The files of one backup. The daemon ends a session that is idle, so this opens another when necessary. */
export class BackupReader {
  private readonly client: Client;
  private readonly request: Schemas["FilesOpenRequest"];
  private session?: Schemas["FilesSession"];
  private queue: Promise<unknown> = Promise.resolve();

  constructor(client: Client, request: Schemas["FilesOpenRequest"]) {
    this.client = client;
    this.request = request;
  }

  /** They are known after the first request, even if that has failed for lack of an operating system. */
  get filesystems() {
    return this.session?.filesystems ?? [];
  }

  list(filesystem: string, path: string) {
    return this.inSession((session) => this.client.post("/v1/backup/files/list", { session, filesystem, path }));
  }

  /** Returns nothing that is incomplete. */
  extract(what: Omit<Schemas["FilesExtractRequest"], "session">, progress: (bytes: number) => void, signal: AbortSignal) {
    return this.inSession(async (session) => {
      // Cockpit 287 waits forever for the rest of a response that has broken off, and no version can say why it did.
      const broken = new AbortController();
      let verdict: Promise<void> | undefined;
      const received = (bytes: number) => {
        verdict ??= this.awaitTransfer(session).catch((error: unknown) => broken.abort(error));
        progress(bytes);
      };
      try {
        return await this.client.download("/v1/backup/files/extract", { session, ...what }, received, [signal, broken.signal]);
      } finally {
        await verdict;
        broken.signal.throwIfAborted();
      }
    });
  }

  close() {
    void this.inTurn(async () => this.session && this.client.post("/v1/backup/files/close", { session: this.session.session }));
  }

  /** A session answers one request at a time, so this ends with the transfer that has begun, and fails if that does. */
  private async awaitTransfer(session: string): Promise<void> {
    try {
      await this.client.post("/v1/backup/files/check", { session });
    } catch (error) {
      if (error instanceof ApiError && error.kind === "timeout") return this.awaitTransfer(session);
      throw error;
    }
  }

  private inSession<T>(use: (session: string) => Promise<T>): Promise<T> {
    return this.inTurn(async () => {
      const open = () => this.client.post("/v1/backup/files/open", this.request);
      const session = this.session?.session;
      this.session = await (session ? this.client.post("/v1/backup/files/check", { session }).catch(open) : open());
      return use(this.session.session);
    });
  }

  private inTurn<T>(run: () => Promise<T>): Promise<T> {
    const result = this.queue.then(run);
    this.queue = result.catch(() => undefined);
    return result;
  }
}
