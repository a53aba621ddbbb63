package cli

import (
	"archive/tar"
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/urfave/cli/v2"

	"virtlvm/internal/api"
	"virtlvm/internal/client"
)

// extracted describes an archive that has been saved.
type extracted struct {
	Backup  string `json:"backup"`
	File    string `json:"file"`
	Entries int    `json:"entries"`
	Size    int64  `json:"size"` // of the files in it, in bytes
}

func (p *program) backupExtractCommand() *cli.Command {
	return spec{
		name:    "backup extract",
		args:    "GUEST [BACKUP] PATH...",
		summary: "Copy files out of a backup",
		text: "With --to-file, writes files and directories to a new tar archive, which appears only when it is complete. " +
			"It is written where this command runs, also with --host. Without --to-file, writes the content of one file to standard " +
			"output.\n\n" + aboutGuestFiles,
		example: "virtlvm backup extract vm1 /etc/nginx /srv/a.txt --to-file out.tar",
		flags:   append([]cli.Flag{valueFlag("to-file", "Write a tar archive to `FILE`; - is standard output", "")}, guestFileFlags()...),
		prepare: prepareDirOrRemote,
		run:     p.extractBackupFiles,
	}.command()
}

func (p *program) extractBackupFiles(c *cli.Context, args []string) error {
	backup, paths, err := backupAndPaths(c, args[1:])
	if err != nil {
		return err
	}
	result := extracted{File: c.String("to-file")}
	q := api.FilesExtractRequest{Filesystem: c.String("filesystem"), Paths: paths, Content: result.File == ""}
	extract := func(read func(io.Reader) error) error {
		return p.withBackupFiles(c, args[0], backup, func(ctx context.Context, conn *client.Client, session api.FilesSession) error {
			q.Session = session.Session
			result.Backup = session.Backup
			return conn.ExtractFiles(ctx, q, read)
		})
	}
	archiveTo := func(to io.Writer) error {
		return extract(func(from io.Reader) error { return result.copyArchive(to, from) })
	}

	switch {
	case len(paths) == 0:
		return misuse(c, "specify an absolute path in the guest")
	case q.Content && len(paths) > 1:
		return misuse(c, "several paths need an archive; specify --to-file FILE, or --to-file - for standard output")
	case q.Content:
		return extract(func(from io.Reader) error {
			_, err := io.Copy(flushing{p.out}, from)
			return err
		})
	case result.File == "-" && p.width > 0:
		return misuse(c, "cannot write an archive to a terminal; redirect the output")
	case result.File == "-":
		return archiveTo(p.out)
	}
	if err := createComplete(result.File, archiveTo); err != nil {
		return err
	}
	return show(p, c, result, func(r extracted) error {
		p.printf("extracted %s from backup %s to %s\n", api.FormatSize(r.Size), r.Backup, line(r.File))
		return nil
	})
}

// copyArchive copies and counts the members of an archive. After a failure, the copy ends inside a member, because tar takes
// an archive that ends between two for a complete one.
func (e *extracted) copyArchive(to io.Writer, from io.Reader) error {
	out := tar.NewWriter(to)
	if err := e.copyMembers(out, from); err != nil {
		_ = out.WriteHeader(&tar.Header{Name: "INCOMPLETE", Mode: 0o600, Size: 1}) //nolint:errcheck // it fails inside a member
		return err
	}
	return out.Close()
}

func (e *extracted) copyMembers(out *tar.Writer, from io.Reader) error {
	in := tar.NewReader(from)
	for {
		header, err := in.Next()
		if errors.Is(err, io.EOF) {
			_, err := io.Copy(io.Discard, from) // only the end of the response confirms the archive
			return err
		}
		if err != nil {
			return err
		}
		if !filepath.IsLocal(header.Name) {
			return fmt.Errorf("the archive has the invalid member %q", header.Name)
		}
		header.Format = tar.FormatPAX
		if err := out.WriteHeader(header); err != nil {
			return err
		}
		if _, err := io.CopyN(out, in, header.Size); err != nil {
			return err
		}
		e.Entries++
		e.Size += header.Size
	}
}

// createComplete creates a private file, which gets its name only after write has succeeded.
func createComplete(name string, write func(io.Writer) error) error {
	if err := checkAbsent(name); err != nil {
		return err
	}
	partial, err := os.CreateTemp(filepath.Dir(name), ".virtlvm-*.partial")
	if err != nil {
		return usageError("cannot create %s: %v", name, errors.Unwrap(err))
	}
	defer os.Remove(partial.Name())
	defer partial.Close()

	buffered := bufio.NewWriterSize(partial, 1<<20)
	if err := write(buffered); err != nil {
		return err
	}
	if err := buffered.Flush(); err != nil {
		return fmt.Errorf("cannot write %s: %w", name, err)
	}
	if err := partial.Sync(); err != nil {
		return fmt.Errorf("cannot write %s: %w", name, err)
	}
	if err := checkAbsent(name); err != nil {
		return err
	}
	return os.Rename(partial.Name(), name)
}

func checkAbsent(name string) error {
	_, err := os.Lstat(name)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return usageError("cannot create %s: %v", name, errors.Unwrap(err))
	}
	return usageError("%s already exists; remove it, or specify another file", name)
}
