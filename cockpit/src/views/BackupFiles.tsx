import {
  Alert,
  Button,
  Flex,
  FormSelect,
  FormSelectOption,
  Modal,
  ModalBody,
  ModalHeader,
  TextInput,
} from "@patternfly/react-core";
import { useMutation, useQuery } from "@tanstack/react-query";
import { useEffect, useMemo, useRef, useState } from "react";
import type { FoundBackup } from "../api/backups.ts";
import { BackupReader, baseName, displayPath, type GuestFile } from "../api/files.ts";
import { useClient, useConnection } from "../api/session.ts";
import type { Schemas } from "../api/types.ts";
import { formatSize, formatTime } from "../format.ts";
import { Listing } from "../widgets/Listing.tsx";
import { Loaded } from "../widgets/Loaded.tsx";
import { Message } from "../widgets/Message.tsx";
import { Warning } from "../widgets/Warning.tsx";

function save(content: Blob, name: string) {
  const link = document.createElement("a");
  link.href = URL.createObjectURL(content);
  link.download = name;
  link.click();
  setTimeout(() => URL.revokeObjectURL(link.href), 60_000);
}

/** Downloads a regular file as it is, and anything else as a tar archive. */
function useDownload(reader: BackupReader, filesystem: string) {
  const [received, setReceived] = useState(0);
  const running = useRef<AbortController>(undefined);
  useEffect(() => () => running.current?.abort(), []);
  const { mutate, reset, isPending, error } = useMutation({
    networkMode: "always",
    mutationFn: async ({ path, type }: Pick<GuestFile, "path" | "type">) => {
      running.current = new AbortController();
      setReceived(0);
      const content = type === "file";
      const data = await reader.extract({ filesystem, paths: [path], content }, setReceived, running.current.signal);
      const name = displayPath(baseName(path)) || "files";
      save(data, content ? name : `${name}.tar`);
    },
  });
  function cancel() {
    running.current?.abort();
    reset();
  }
  return { start: mutate, cancel, isPending, error, received };
}

type Download = ReturnType<typeof useDownload>;

function DownloadState({ download }: { download: Download }) {
  if (download.error) {
    return (
      <Alert variant="danger" isInline title="Nothing was downloaded">
        <Message text={download.error.message} />
      </Alert>
    );
  }
  return (
    download.isPending && (
      <p>
        Downloading: {formatSize(download.received)}{" "}
        <Button variant="link" isInline onClick={download.cancel}>
          Cancel
        </Button>
      </p>
    )
  );
}

function Ancestors({ path, visit }: { path: string; visit: (path: string) => void }) {
  const names = path.split("/").filter(Boolean);
  return (
    <nav aria-label="Path" className="file-name">
      {["", ...names].map((name, depth) => (
        <span key={depth}>
          {depth > 0 && " / "}
          <Button variant="link" isInline onClick={() => visit(`/${names.slice(0, depth).join("/")}`)}>
            <bdi>{displayPath(name) || "Top"}</bdi>
          </Button>
        </span>
      ))}
    </nav>
  );
}

function Files({ files, visit, download }: { files: GuestFile[]; visit: (path: string) => void; download: Download }) {
  const nameOf = (file: GuestFile) => displayPath(baseName(file.path));
  return (
    <Listing
      what="files"
      isInDialog
      rows={files}
      id={(file) => file.path}
      text={(file) => [nameOf(file)]}
      secondary={["Owner", "Mode"]}
      columns={{
        Name: (file) => {
          const name = <bdi className="file-name">{nameOf(file)}</bdi>;
          if (!["directory", "link"].includes(file.type)) return name;
          return (
            <Button variant="link" isInline onClick={() => visit(file.path)}>
              {name}
            </Button>
          );
        },
        Type: ({ type, target }) => (target ? <span className="file-name">link to {displayPath(target)}</span> : type),
        Size: ({ type, size }) => type === "file" && formatSize(size),
        Modified: ({ modified }) => modified && formatTime(modified),
        Owner: ({ uid, gid }) => `${uid}:${gid}`,
        Mode: ({ mode }) => mode,
        Actions: (file) =>
          ["file", "directory"].includes(file.type) && (
            <Button variant="link" isInline isDisabled={download.isPending} onClick={() => download.start(file)}>
              Download
            </Button>
          ),
      }}
    />
  );
}

function Unlock({ locked, unlock }: { locked: Schemas["GuestFilesystem"][]; unlock: (key: string) => void }) {
  const [key, setKey] = useState("");
  return (
    <form
      onSubmit={(event) => {
        event.preventDefault();
        unlock(key);
      }}
    >
      <Flex alignItems={{ default: "alignItemsCenter" }}>
        <label htmlFor="files-key">Passphrase for {locked.map(({ device }) => device).join(", ")}</label>
        <div>
          <TextInput id="files-key" type="password" autoComplete="off" value={key} onChange={(_, text) => setKey(text)} />
        </div>
        <Button type="submit" variant="secondary" isDisabled={!key}>
          Unlock
        </Button>
      </Flex>
    </form>
  );
}

function Browser({ backup }: { backup: FoundBackup }) {
  const client = useClient();
  const connected = useConnection().data?.version.host;
  const [keys, setKeys] = useState<string[]>([]);
  const [{ filesystem, path }, setPlace] = useState({ filesystem: "", path: "/" });
  // The intact files of a damaged backup stay available. Reading any other is an error.
  const reader = useMemo(
    () =>
      new BackupReader(client, {
        guest: backup.uuid ?? backup.guest,
        dir: backup.dir,
        backup: backup.id,
        keys,
        allow_damaged: true,
      }),
    [client, backup, keys],
  );
  useEffect(() => () => reader.close(), [reader]);
  const query = useQuery({
    queryKey: ["files", backup.dir, backup.id, keys.length, filesystem, path],
    queryFn: ({ signal }) => {
      signal.throwIfAborted(); // using the signal keeps a reopened dialog from sharing this request
      return reader.list(filesystem, path);
    },
    staleTime: Infinity,
    gcTime: 0,
    refetchOnWindowFocus: false,
  });
  const download = useDownload(reader, filesystem);
  const visit = (next: string) => setPlace({ filesystem, path: next });
  const locked = reader.filesystems.filter((found) => found.locked);
  const readable = reader.filesystems.filter((found) => !found.locked);
  const isOpen = reader.filesystems.length > 0;
  return (
    <div className="stack">
      <Warning text={backup.problem} />
      {locked.length > 0 && <Unlock locked={locked} unlock={(key) => setKeys([...keys, key])} />}
      <Warning text={locked.length > 0 && keys.length > 0 && "The passphrase does not open every device."} />
      <Flex alignItems={{ default: "alignItemsCenter" }}>
        <label htmlFor="files-device">File system</label>
        <div>
          <FormSelect id="files-device" value={filesystem} onChange={(_, device) => setPlace({ filesystem: device, path: "/" })}>
            <FormSelectOption value="" label="As the guest mounts them" />
            {readable.map(({ device, type, label }) => (
              <FormSelectOption key={device} value={device} label={`${device} (${label ? `${type}, ${label}` : type})`} />
            ))}
          </FormSelect>
        </div>
        <Button
          variant="secondary"
          isDisabled={!query.data || download.isPending}
          onClick={() => download.start({ path: query.data?.path ?? path, type: "directory" })}
        >
          Download all as tar
        </Button>
      </Flex>
      <Ancestors path={query.data?.path ?? path} visit={visit} />
      <DownloadState download={download} />
      {query.isPending && !isOpen && <p className="subtle">Opening the backup. The first time, this can take a minute.</p>}
      <Loaded query={query} what="the files">
        {({ files }) => <Files files={files} visit={visit} download={download} />}
      </Loaded>
      {query.isError && !isOpen && backup.reader !== connected && (
        <Warning text={`If only ${backup.reader} has ${backup.dir}, open Cockpit on that host.`} />
      )}
    </div>
  );
}

/** A dialog that browses a backup, and downloads its files. */
export function BackupFiles({ backup, close }: { backup: FoundBackup; close: () => void }) {
  const title = `Files of ${backup.guest} as of ${backup.created ? formatTime(backup.created) : backup.id}`;
  return (
    <Modal isOpen variant="large" position="top" aria-labelledby="files-title" onClose={close}>
      <ModalHeader labelId="files-title" title={title} />
      <ModalBody>
        <Browser backup={backup} />
      </ModalBody>
    </Modal>
  );
}
