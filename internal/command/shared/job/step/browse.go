package step

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"runtime"

	"golang.org/x/sys/unix"

	"virtlvm/internal/backup/backupdir"
	"virtlvm/internal/backup/diskbackup"
	"virtlvm/internal/backup/guestfiles"
	"virtlvm/internal/backup/guestfs"
	"virtlvm/internal/backup/nbd"
	"virtlvm/internal/backup/offsite"
	"virtlvm/internal/base/tolerate"
	"virtlvm/internal/libvirt/domain"
)

// BrowseBackup is a step that connects to a guestfiles.Client, and serves the files of a backup until that hangs up.
// After damage in a remote, its last line of output is an offsite.OriginError.
type BrowseBackup struct {
	Socket string `json:"socket"`
	Dir    string `json:"dir"`
	ID     string `json:"id"`
	Disk   string `json:"disk,omitempty"` // the target of the only one to read
	// Origin, if set, has the images. Dir is then their outline.
	Origin *offsite.Origin `json:"origin,omitempty"`
}

// Step returns the command line.
func (s *BrowseBackup) Step() []string { return commandLine("browse-backup", s) }

func (s *BrowseBackup) run(ctx context.Context, h Host) error {
	client, err := new(net.Dialer).DialContext(ctx, "unix", s.Socket)
	if err != nil {
		return err
	}
	defer client.Close()
	requests, queue, err := os.Pipe()
	if err != nil {
		return err
	}
	defer requests.Close()

	connected, hangUp := context.WithCancel(ctx)
	defer hangUp()
	context.AfterFunc(connected, func() { client.Close() }) // which interrupts a write
	go func() {
		_, _ = io.Copy(queue, client) //nolint:errcheck // any end of the requests is that of the session
		hangUp()
		queue.Close()
	}()

	err = s.serve(connected, h, guestfiles.Sandbox{Argv: readFilesStep, Requests: requests, Client: client, Stderr: h.Stderr})
	if damage, found := errors.AsType[offsite.OriginError](err); found {
		err = errors.Join(err, json.NewEncoder(h.Stdout).Encode(damage))
	} else if errors.Is(err, backupdir.ErrDamaged) {
		err = fmt.Errorf("%w; select another backup, or read other files with --allow-damaged", err)
	}
	if err == nil || connected.Err() != nil {
		return ctx.Err()
	}
	return guestfiles.End(client, err)
}

func (s *BrowseBackup) serve(ctx context.Context, h Host, sandbox guestfiles.Sandbox) error {
	if h.HasLibguestfs == nil || !h.HasLibguestfs() {
		return guestfs.NotInstalled()
	}
	h.useShare(0)
	repo := backupdir.Repo{FS: h.Files, Path: s.Dir}
	unlock, err := repo.Share(ctx)
	if err != nil {
		return err
	}
	defer unlock()
	b, err := repo.Checker(backupdir.Structure).OpenDisk(ctx, s.ID, s.Disk) // a prune may have come first
	if err != nil {
		return err
	}

	targets, err := s.guestDisks(ctx, repo)
	if err != nil {
		return err
	}

	sectorSizes, err := s.sectorSizes(ctx, repo)
	tolerate.Log(ctx, "read the sector sizes", err) // the reader names that as a cause, if it misses a file system

	// Each export lasts for a call, so they are nested.
	var exportRest func(context.Context, []guestfs.Drive) error
	exportRest = func(ctx context.Context, drives []guestfs.Drive) error {
		if len(drives) == len(b.Chains) {
			return sandbox.Run(ctx, drives)
		}
		var inner error // kept apart, so that the damage of a later disk is not marked again
		from := backupdir.Source{Repo: repo, Chain: b.Chains[len(drives)], Partial: true}
		err := s.export(ctx, h, from, func(ctx context.Context, export nbd.Export) error {
			drive := guestfs.Drive{
				Socket: export.Socket, Export: export.Name,
				Position: guestfiles.Position(from.Chain.Target, targets), SectorSize: sectorSizes[from.Chain.Target],
			}
			inner = exportRest(ctx, append(drives, drive))
			return nil
		})
		return cmp.Or(err, inner)
	}
	return exportRest(ctx, nil)
}

// guestDisks returns the targets of all disks that the guest had, whether or not they are in the backup.
func (s *BrowseBackup) guestDisks(ctx context.Context, repo backupdir.Repo) (targets []string, _ error) {
	m, err := repo.Load(ctx, s.ID)
	if err != nil {
		return nil, err
	}
	for _, d := range m.Disks {
		targets = append(targets, d.Target)
	}
	for _, d := range m.Lacks() {
		targets = append(targets, d.Target)
	}
	return targets, nil
}

func (s *BrowseBackup) sectorSizes(ctx context.Context, repo backupdir.Repo) (map[string]int, error) {
	definition, err := repo.Definition(ctx, s.ID)
	if err != nil {
		return nil, err
	}
	return domain.SectorSizes(definition)
}

func (s *BrowseBackup) export(ctx context.Context, h Host, from backupdir.Source, use func(context.Context, nbd.Export) error) error {
	exporter := diskbackup.Job{Files: h.Files, Libvirt: h.Libvirt}
	if s.Origin == nil {
		return exporter.Export(ctx, from, use)
	}
	return s.Origin.Read(ctx, from, func(from backupdir.Source) error { return exporter.Export(ctx, from, use) })
}

// readFiles is the unprivileged child of BrowseBackup, which kills it in the end.
type readFiles struct {
	Drives []guestfs.Drive `json:"drives"`
}

func readFilesStep(drives []guestfs.Drive) []string {
	return commandLine("read-files", &readFiles{drives})
}

func (s *readFiles) run(_ context.Context, h Host) error {
	runtime.LockOSThread() // the appliance inherits the restriction from this thread
	if err := unix.Prctl(unix.PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0); err != nil {
		return err
	}
	appliance, err := guestfs.New()
	if err != nil {
		return err
	}
	reader := guestfiles.Reader{Appliance: appliance, Drives: s.Drives}
	return reader.Serve(os.Stdin, h.Stdout)
}
