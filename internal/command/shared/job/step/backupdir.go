package step

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"strconv"
	"strings"
	"syscall"
	"time"

	"virtlvm/internal/api"
	"virtlvm/internal/backup/backupdir"
	"virtlvm/internal/backup/offsite"
	"virtlvm/internal/base/model"
	"virtlvm/internal/disk/qemuimg"
	"virtlvm/internal/disk/sidebyside"
)

// shareTimeout is how long a job waits for a backup directory that makes no progress. It outlasts a server's reboot.
const shareTimeout = 10 * time.Minute

// useShare prepares a step for a backup directory. bandwidth is in MiB/s.
func (h Host) useShare(bandwidth int64) {
	h.Files.Timeout, h.Files.Bandwidth = cmp.Or(h.Files.Timeout, shareTimeout), bandwidth<<20
	h.Files.Stalled = func(path string) { qemuimg.Stall(h.Stdout, path) }
}

func (h Host) backupReader() backupdir.Reader {
	return backupdir.Reader{FS: h.Files, Secrets: h.Secrets, Progress: h.Stdout, CanExport: h.canExport()}
}

// share locks a directory whose backups the step is about to verify.
func (h Host) share(ctx context.Context, r backupdir.Repo) (release func(), _ error) {
	qemuimg.Announce(h.Stdout, "waiting for a prune of "+strconv.Quote(r.Path), 0)
	defer qemuimg.Announce(h.Stdout, "verifying checksums", 0)
	return r.Share(ctx)
}

type verifyBackups struct {
	Dirs      []string `json:"dirs"`
	ID        string   `json:"id,omitempty"`
	Bandwidth int64    `json:"bandwidth,omitempty"` // MiB/s
}

// VerifyBackupsStep returns a step that verifies one backup, or all if id is empty. Its last line of output is an
// api.BackupVerifyResult.
func VerifyBackupsStep(dirs []string, id string, bandwidth int64) []string {
	return commandLine("verify-backups", &verifyBackups{dirs, id, bandwidth})
}

func (s *verifyBackups) run(ctx context.Context, h Host) error {
	h.useShare(s.Bandwidth)
	var result api.BackupVerifyResult
	var problems []string
	var remedy string
	for _, dir := range s.Dirs {
		n, err := s.verify(ctx, h, backupdir.Repo{FS: h.Files, Path: dir})
		if api.KindOf(err) == api.KindUnknown {
			return err
		}
		result.Verified += n
		if err == nil {
			continue
		}
		problems = append(problems, err.Error())
		if !errors.As(err, new(vanishedError)) {
			remedy = "; replace the files from a copy, or remove those backups with 'virtlvm backup delete GUEST BACKUP --dir DIR'"
		}
	}
	switch {
	case ctx.Err() != nil:
		return ctx.Err()
	case len(problems) > 0:
		return errors.New(strings.Join(problems, "; ") + remedy)
	}
	return json.NewEncoder(h.Stdout).Encode(result)
}

func (s *verifyBackups) verify(ctx context.Context, h Host, r backupdir.Repo) (n int, err error) {
	unlock, err := h.share(ctx, r)
	if err != nil {
		return 0, err
	}
	defer unlock()
	ids := []string{s.ID}
	if s.ID == "" {
		if ids, err = r.IDs(ctx); err != nil {
			return 0, err
		}
	}
	checker := r.Checker(backupdir.Contents)
	err = checker.Verify(ctx, ids)
	for i := 0; i < len(ids) && ctx.Err() == nil && api.KindOf(err) != api.KindUnknown; i++ {
		if _, damage := checker.Open(ctx, ids[i]); damage == nil {
			if err := r.SetVerified(ctx, ids[i], time.Now()); err != nil { // the medium may be read-only
				api.Warn(ctx, api.WarnOther, "", "the verification is not recorded: %v", err)
			}
		}
	}
	if err != nil || s.ID != "" {
		return len(ids), err
	}
	lost, err := r.Vanished(ctx)
	if len(lost) > 0 {
		return len(ids), vanishedError(backupdir.DescribeLoss(r.Path, lost))
	}
	return len(ids), err
}

type vanishedError string

func (e vanishedError) Error() string {
	return string(e) + "; copy them back, or accept the loss with the next backup or by removing the file .index there"
}

type pruneBackups struct {
	Dir     string `json:"dir"`
	QEMUDir string `json:"qemu_dir"`
	backupdir.Retention
	Bandwidth int64 `json:"bandwidth,omitempty"` // MiB/s
}

// PruneBackupsStep returns a step that removes old backups. Its last line of output is an api.BackupPruneResult.
func PruneBackupsStep(r backupdir.Repo, policy backupdir.Retention, bandwidth int64) []string {
	return commandLine("prune-backups", &pruneBackups{r.Path, r.FS.QEMUDir, policy, bandwidth})
}

func (s *pruneBackups) run(ctx context.Context, h Host) error {
	h.useShare(s.Bandwidth)
	h.Files.QEMUDir = s.QEMUDir // all images of a chain need the same owner
	result, err := backupdir.Repo{FS: h.Files, Path: s.Dir}.Prune(ctx, s.Retention, h.backupReader(), time.Now())
	if err != nil {
		return err
	}
	return json.NewEncoder(h.Stdout).Encode(result)
}

// RestoreBackup is a step that copies the disks of a backup to empty images on volumes, and verifies what it reads.
// After damage in a remote, its last line of output is an offsite.OriginError.
type RestoreBackup struct {
	Dir   string         `json:"dir"`
	ID    string         `json:"id"`
	Disks []restoredDisk `json:"disks"`
	// Pins are the volumes that have the backup as their backing chain instead.
	Pins []model.VolumeID `json:"pins,omitempty"`
	// Overlays are those of them that need the newest images of their chain.
	Overlays  []BackupOverlay `json:"overlays,omitempty"`
	Bandwidth int64           `json:"bandwidth,omitempty"` // MiB/s
	// Unverified selects backupdir.Repo.Salvage. The last line of output is then a Salvaged.
	Unverified bool `json:"unverified,omitempty"`
	// Origin, if set, has the images. Dir is then their outline.
	Origin *offsite.Origin `json:"origin,omitempty"`
}

type restoredDisk struct {
	volume
	Target string `json:"target"`
	Format string `json:"format"`
}

// Add sets the destination of the backup's next disk.
func (s *RestoreBackup) Add(target, format string, v model.Volume) {
	s.Disks = append(s.Disks, restoredDisk{volume{"/dev/" + v.Name(), v.ID.DMUUID()}, target, format})
}

// Step returns the command line.
func (s *RestoreBackup) Step() []string { return commandLine("restore-backup", s) }

func (s *RestoreBackup) run(ctx context.Context, h Host) error {
	h.useShare(s.Bandwidth)
	r := backupdir.Repo{FS: h.Files, Path: s.Dir, Salvage: s.Unverified}
	var salvaged Salvaged
	unlock, err := h.share(ctx, r)
	if err != nil {
		return err
	}
	defer unlock()
	for _, v := range s.Pins {
		if err := r.Pin(ctx, backupdir.Pin{ID: s.ID, Volume: v}); err != nil && !errors.Is(err, syscall.EROFS) {
			return err
		}
	}
	asGuestsRead := backupdir.Source{Repo: backupdir.Repo{FS: h.Files, Path: s.Dir}, Unverified: s.Unverified}
	if err := h.fillOverlays(ctx, asGuestsRead, s.ID, s.Overlays); err != nil {
		return err
	}
	err = s.copyDisks(ctx, h, backupdir.Source{Repo: r, Lost: salvaged.add})
	if damage, found := errors.AsType[offsite.OriginError](err); found {
		fmt.Fprintln(h.Stdout) // ends the progress
		return errors.Join(err, json.NewEncoder(h.Stdout).Encode(damage))
	}
	if err != nil {
		return err
	}
	if !s.Unverified {
		return nil
	}
	fmt.Fprintln(h.Stdout)
	return json.NewEncoder(h.Stdout).Encode(salvaged)
}

// copyDisks copies the disks side by side. They share the bandwidth limit of h.Files.
func (s *RestoreBackup) copyDisks(ctx context.Context, h Host, source backupdir.Source) error {
	var tasks []sidebyside.Task
	for _, d := range s.Disks {
		b, err := source.Checker(backupdir.Structure).OpenDisk(ctx, s.ID, d.Target)
		if err != nil {
			return err
		}
		from := source
		from.Chain = b.Chain(d.Target)
		run := func(ctx context.Context, progress io.Writer) error { return s.copyDisk(ctx, h, from, d, progress) }
		tasks = append(tasks, sidebyside.Task{Bytes: from.Chain.VirtualSize, Run: run})
	}

	width := sidebyside.Width
	isLimitedPerDisk := s.Origin != nil && s.Origin.Remote.Bandwidth > 0 // each disk has its own rclone
	if isLimitedPerDisk || s.Unverified {                                // a salvage spares a failing medium, and lists its losses in order
		width = 1
	}
	return sidebyside.Run(ctx, h.Stdout, width, tasks)
}

func (s *RestoreBackup) copyDisk(ctx context.Context, h Host, from backupdir.Source, d restoredDisk, progress io.Writer) error {
	if err := h.Devices.Verify(d.Path, d.UUID); err != nil {
		return err
	}
	reader := h.backupReader()
	reader.Progress = progress
	write := func(from backupdir.Source) error { return reader.CopyToDevice(ctx, from, d.Path, d.Format) }
	if s.Origin != nil {
		return s.Origin.Read(ctx, from, write)
	}
	return write(from)
}

// Salvaged describes what a restore could not read intact. Only the end of a job's output is kept, so the rest is only counted.
type Salvaged struct {
	Lost []string `json:"lost"`
	More int      `json:"more,omitempty"`
}

func (s *Salvaged) add(text string) {
	const mostText = 12 << 10
	if len(strings.Join(s.Lost, ""))+len(text) > mostText {
		s.More++
		return
	}
	s.Lost = append(s.Lost, text)
}
