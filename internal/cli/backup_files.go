package cli

import (
	"context"
	"fmt"
	"io"
	"math"
	"os"
	"path"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode"
	"unicode/utf8"

	"github.com/urfave/cli/v2"
	"golang.org/x/term"

	"virtlvm/internal/api"
	"virtlvm/internal/cli/layout"
	"virtlvm/internal/client"
	"virtlvm/internal/config/parse"
)

const aboutGuestFiles = "PATH is an absolute path in the guest. The default backup is the latest. " + backupOrDate + "\n\n" +
	"Each block is compared with its checksum as it is read. The host does not mount the guest's file systems. " +
	"Requires root and libguestfs."

func guestFileFlags() []cli.Flag {
	return []cli.Flag{
		knownDirFlag(),
		remoteFlag(),
		valueFlag("filesystem", "Read only the file system on `DEVICE`, such as /dev/sdb1", "those that the guest mounts"),
		valueFlag("disk", "Read only the disk `TARGET`, such as vdb", "all"),
		valueFlag("key-file", "Open LUKS devices inside the guest with the passphrases in `FILE`, one per line; - is standard input", ""),
		boolFlag("allow-damaged", "Read the intact files of a backup that is known to be damaged"),
	}
}

func (p *program) backupFilesCommand() *cli.Command {
	return spec{
		name:    "backup files",
		args:    "GUEST [BACKUP] [PATH]",
		summary: "List a directory in a backup",
		text:    "Lists PATH, by default /. A name with unprintable characters is quoted. " + aboutGuestFiles,
		example: "virtlvm backup files vm1 2027-03-01 /etc",
		flags:   append(guestFileFlags(), boolFlag("list-filesystems", "List the file systems instead of a directory")),
		prepare: prepareDirOrRemote,
		run:     p.listBackupFiles,
	}.command()
}

func (p *program) listBackupFiles(c *cli.Context, args []string) error {
	backup, paths, err := backupAndPaths(c, args[1:])
	if err != nil {
		return err
	}
	q := api.FilesListRequest{Filesystem: c.String("filesystem"), Path: "/"}
	if len(paths) > 0 {
		q.Path = paths[len(paths)-1]
		if len(paths) > 1 || c.Bool("list-filesystems") {
			return misuse(c, "unexpected argument %q", q.Path)
		}
	}
	return p.withBackupFiles(c, args[0], backup, func(ctx context.Context, conn *client.Client, session api.FilesSession) error {
		if c.Bool("list-filesystems") {
			return show(p, c, session.Filesystems, p.guestFilesystems)
		}
		q.Session = session.Session
		listing, err := conn.ListFiles(ctx, q)
		if err != nil {
			return err
		}
		return show(p, c, listing, p.guestFiles)
	})
}

// backupAndPaths divides the arguments after the guest. A date can contain a slash too, but does not begin with one.
func backupAndPaths(c *cli.Context, args []string) (backup string, paths []api.GuestPath, _ error) {
	if len(args) > 0 && selectsBackup(args[0]) {
		backup = args[0]
		args = args[1:]
	}
	for _, arg := range args {
		if err := api.GuestPath(arg).Check(); err != nil {
			return "", nil, misuse(c, "%v", err)
		}
		paths = append(paths, api.GuestPath(arg))
	}
	return backup, paths, nil
}

func selectsBackup(arg string) bool {
	beginsWithDigit := strings.IndexFunc(arg, unicode.IsDigit) == 0
	_, err := parse.Time(arg, time.Now())
	return beginsWithDigit || err == nil || !strings.Contains(arg, "/")
}

// sessionUser makes the requests of one command to an open backup.
type sessionUser func(context.Context, *client.Client, api.FilesSession) error

// withBackupFiles opens a backup. There is no default timeout, because a prune can come first and a file can have any size.
func (p *program) withBackupFiles(c *cli.Context, guest, backup string, use sessionUser) error {
	keys, err := p.passphrases(c)
	if err != nil {
		return err
	}
	q := api.FilesOpenRequest{
		Guest: guest, Backup: backup, Dir: c.String("dir"), FromRemote: fromRemote(c), Disk: c.String("disk"),
		AllowDamaged: c.Bool("allow-damaged"), Keys: keys,
	}
	_, err = ask(c, math.MaxInt64, func(conn *client.Client, ctx context.Context) (api.FilesSession, error) {
		session, err := conn.OpenFiles(ctx, q)
		if err != nil {
			return session, err
		}
		defer func() {
			closing, cancel := context.WithTimeout(context.WithoutCancel(ctx), quick)
			defer cancel()
			_ = conn.CloseFiles(closing, session.Session) //nolint:errcheck // an idle session ends by itself
		}()
		warnings := session.Warnings
		for _, f := range session.Filesystems {
			if f.Locked && len(keys) > 0 {
				warnings = append(warnings, "no passphrase opens "+f.Device)
			}
		}
		for _, warning := range warnings {
			_, _ = fmt.Fprintf(c.App.ErrWriter, "warning: %s\n", line(warning))
		}
		return session, use(ctx, conn, session)
	})
	return err
}

// passphrases returns the lines of --key-file.
func (p *program) passphrases(c *cli.Context) ([]string, error) {
	if !c.IsSet("key-file") {
		return nil, nil
	}
	text, err := p.readKeyFile(c)
	if err != nil {
		return nil, usageError("cannot read the passphrases: %v", err)
	}
	keys := strings.FieldsFunc(text, func(r rune) bool { return r == '\n' })
	if len(keys) == 0 || !utf8.ValidString(text) {
		return nil, usageError("--key-file needs one passphrase per line, in UTF-8; a binary key cannot be used")
	}
	return keys, nil
}

func (p *program) readKeyFile(c *cli.Context) (string, error) {
	if name := c.String("key-file"); name != "-" {
		text, err := os.ReadFile(name)
		return string(text), err
	}
	if !terminal(p.in) {
		text, err := io.ReadAll(p.in)
		return string(text), err
	}
	before, err := term.MakeRaw(int(p.in.Fd())) // Ctrl-C then ends the input
	if err != nil {
		return "", err
	}
	defer term.Restore(int(p.in.Fd()), before) //nolint:errcheck // the terminal is gone
	screen := struct {
		io.Reader
		io.Writer
	}{p.in, c.App.ErrWriter}
	return term.NewTerminal(screen, "").ReadPassword("Passphrase: ")
}

func (p *program) guestFilesystems(all []api.GuestFilesystem) error {
	return p.table("DEVICE|TYPE|LABEL|NOTES", collect(all, func(f api.GuestFilesystem) []string {
		return []string{f.Device, f.Type, f.Label, trueKeys(map[string]bool{"locked": f.Locked})}
	}))
}

// guestFiles prints one line for each file, whatever the width of the terminal.
func (p *program) guestFiles(listing api.FileListing) error {
	p.printf("%s in backup %s\n", fileName(string(listing.Path)), listing.Backup)
	if len(listing.Files) == 0 {
		p.printf("no files\n")
		return nil
	}
	rows := collect(listing.Files, func(f api.GuestFile) []string {
		name := fileName(path.Base(string(f.Path)))
		if f.Type == api.FileLink {
			name += " -> " + fileName(string(f.Target))
		}
		size := ""
		if f.Type == api.FileRegular {
			size = api.FormatSize(f.Size)
		}
		return collect([]string{string(f.Type), f.Mode, fmt.Sprintf("%d:%d", f.UID, f.GID), size, stamp(f.Modified), name}, cell)
	})
	p.printf("%s", layout.Table([]string{"TYPE", "MODE", "OWNER", "SIZE", "MODIFIED", "NAME"}, rows, 0))
	return nil
}

// fileName also quotes a name that could be taken for another.
func fileName(name string) string {
	hasMarks := slices.ContainsFunc([]string{`"`, " -> "}, func(mark string) bool { return strings.Contains(name, mark) })
	if hasMarks || name != strings.TrimSpace(name) {
		return strconv.Quote(name)
	}
	return line(name)
}
