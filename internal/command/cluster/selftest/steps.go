package selftest

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"virtlvm/internal/api"
	"virtlvm/internal/disk/storage"
)

const (
	snapshotName = "selftest"
	// allPairsUpTo is the number of hosts up to which the guest migrates between each two, in both directions.
	allPairsUpTo = 6
)

const errAlone = skipped("there is no other host")

// runSteps stops at the first failure, because each step builds on the previous ones.
func (t *trial) runSteps(ctx context.Context) {
	type step struct {
		name string
		do   func(context.Context) (string, error)
	}
	steps := []step{
		{"create a guest", t.create},
		{"start it", t.start},
		{"grow its thin volume", t.grow},
		{"reach the migration ports", t.reach},
		{"refuse a resume", t.barResume},
	}
	from := t.Host
	for _, to := range tour(t.Hosts) {
		migrate := func(ctx context.Context) (string, error) { return t.migrate(ctx, to) }
		steps = append(steps, step{fmt.Sprintf("migrate from %s to %s", from, to), migrate})
		from = to
	}
	steps = append(steps,
		step{"refuse a second start", t.startAgain}, step{"create a snapshot", t.snapshot}, step{"create a backup", t.backUp},
		step{"find every write", t.verify}, step{"revert to the snapshot", t.revert}, step{"restore the backup", t.restore})
	for _, s := range steps {
		if !t.step(ctx, s.name, s.do) {
			return
		}
	}
}

// tour returns the destinations of a round trip from the first host.
func tour(hosts []string) (to []string) {
	if len(hosts) > allPairsUpTo {
		return slices.Concat(hosts[1:], hosts[:1])
	}
	for i := 1; i < len(hosts); i++ {
		to = append(to, hosts[i])
		if i == 1 {
			to = append(to, tour(hosts[1:])...)
		}
		to = append(to, hosts[0])
	}
	return to
}

func (t *trial) file(name string) string { return filepath.Join(t.Dirs.Selftest, name) }

func (t *trial) create(ctx context.Context) (string, error) {
	image := t.file("boot.img")
	if err := errors.Join(os.RemoveAll(t.Dirs.Selftest), os.MkdirAll(t.file("backup"), 0o700)); err != nil {
		return "", err
	}
	if err := os.WriteFile(image, bootImage(), 0o600); err != nil {
		return "", err
	}
	child, err := t.submit(ctx, api.KindGuestCreate, t.Host, api.GuestCreateArgs{
		Name: t.Guest, Image: image, VG: t.VG, Size: diskSize, Memory: 64 << 20, Networks: []string{"none"},
		CPUs: 2, // some hosts can exchange only guests with one core
	})
	if err != nil {
		return "", err
	}
	if err := json.Unmarshal(child.Answer, &t.created); err != nil || len(t.created.Disks) == 0 {
		return "", fmt.Errorf("command %d has reported no disk", child.ID)
	}
	t.size, err = t.volumeSize(ctx)
	return t.Guest + " in " + t.VG, err
}

func (t *trial) start(ctx context.Context) (string, error) {
	if _, err := t.submit(ctx, api.KindGuestStart, "", api.StartArgs{Guest: t.Guest, On: t.Host}); err != nil {
		return "", err
	}
	how := "emulated, because KVM is not available"
	if now, _ := t.Local().Running(t.Guest); now.KVM { //nolint:errcheck // only the wording depends on it
		how = "with KVM"
	}
	return fmt.Sprintf("on %s, %s", t.Host, how), t.awaitWrites(ctx)
}

func (t *trial) grow(ctx context.Context) (string, error) {
	if t.size > span {
		return "", skipped(fmt.Sprintf("with the extents of %s, the new volume already holds all that the guest writes", t.VG))
	}
	var now int64
	err := t.await(ctx, "the volume was not extended", func(ctx context.Context) (_ bool, err error) {
		now, err = t.volumeSize(ctx)
		return now > t.size, err
	})
	if err != nil {
		return "", err
	}
	return fmt.Sprintf("from %s to %s", api.FormatSize(t.size), api.FormatSize(now)), t.awaitWrites(ctx)
}

func (t *trial) reach(ctx context.Context) (string, error) {
	if len(t.Hosts) == 1 {
		return "", errAlone
	}
	r := t.TestPorts(ctx, t.Hosts)
	if len(r.Blocked) > 0 {
		return "", fmt.Errorf("%s; %s", r.Blocked[0].Problem, r.Blocked[0].Fix)
	}
	if untested := slices.Sorted(maps.Keys(r.Untested)); len(untested) > 0 { // the migration decides
		return "", skipped(fmt.Sprintf("%s could not take part: %v", untested[0], r.Untested[untested[0]]))
	}
	return "between " + strings.Join(t.Hosts, ", "), nil
}

func (t *trial) migrate(ctx context.Context, to string) (string, error) {
	args := api.MigrateArgs{Guest: t.Guest, To: to, Persistent: !t.created.Registered}
	if _, err := t.submit(ctx, api.KindGuestMigrate, t.host, args); err != nil {
		return "", err
	}
	t.host = to
	t.earlier += t.current
	t.current = 0
	return "", t.awaitWrites(ctx)
}

// startAgain asks libvirt itself, because guest.start would refuse before it. If the start succeeds, the second QEMU never
// runs, and ends with virsh.
func (t *trial) startAgain(ctx context.Context) (string, error) {
	if len(t.Hosts) == 1 {
		return "", errAlone
	}
	for _, host := range t.Hosts[1:] {
		_, err := t.virsh(ctx, host, "start", "--paused", "--autodestroy")
		if err == nil {
			return "", fmt.Errorf("%s has started the guest although it runs on %s, so no guest is protected there; run %s on %[1]s",
				host, t.Host, api.Advise("virtlvm check"))
		}
		_, refusal, _ := strings.Cut(err.Error(), "virtlvm: ") // virsh passes on only the text of the hook
		if !strings.Contains(refusal, t.Host) {
			return "", fmt.Errorf("the start on %s has failed for another reason: %w", host, err)
		}
	}
	return "on " + strings.Join(t.Hosts[1:], ", "), t.awaitWrites(ctx)
}

// during runs a command beside the writing guest, and returns the number of writes that have preceded it.
func (t *trial) during(ctx context.Context, kind string, args any) (b bounds, _ error) {
	b.least = t.written()
	if _, err := t.submit(ctx, kind, t.Host, args); err != nil {
		return b, err
	}
	return b, t.awaitWrites(ctx)
}

func (t *trial) snapshot(ctx context.Context) (_ string, err error) {
	t.atSnapshot, err = t.during(ctx, api.KindSnapshotCreate, api.SnapshotCreateArgs{Guest: t.Guest, Name: snapshotName})
	return "", err
}

func (t *trial) backUp(ctx context.Context) (_ string, err error) {
	t.atBackup, err = t.during(ctx, api.KindBackupCreate, api.BackupCreateArgs{Guest: t.Guest, Dir: t.file("backup")})
	return "", err
}

func (t *trial) verify(ctx context.Context) (string, error) {
	if _, err := t.submit(ctx, api.KindGuestStop, t.Host, api.StopArgs{Guest: t.Guest, Force: true}); err != nil {
		return "", err
	}
	count, err := t.checkDisk(ctx, bounds{t.written(), diskSize / sectorSize})
	// The guest has written after both.
	t.atBackup.most = count - 1
	t.atSnapshot.most = count - 1
	return fmt.Sprintf("%d writes, none lost", count), err
}

func (t *trial) revert(ctx context.Context) (string, error) {
	args := api.GuestSnapshotArgs{Guest: t.Guest, Name: snapshotName}
	if _, err := t.submit(ctx, api.KindSnapshotRevert, t.Host, args); err != nil {
		return "", err
	}
	count, err := t.checkDisk(ctx, t.atSnapshot)
	if err != nil {
		return "", err
	}
	t.atBackup.least = max(t.atBackup.least, count+1)
	_, err = t.submit(ctx, api.KindSnapshotDelete, t.Host, args)
	return fmt.Sprintf("the first %d writes", count), err
}

func (t *trial) restore(ctx context.Context) (string, error) {
	if _, err := t.submit(ctx, api.KindBackupRestore, t.Host, api.BackupRestoreArgs{Guest: t.Guest, Dir: t.file("backup")}); err != nil {
		return "", err
	}
	count, err := t.checkDisk(ctx, t.atBackup)
	return fmt.Sprintf("the first %d writes", count), err
}

// checkDisk exports the disk of the stopped guest, and counts its writes.
func (t *trial) checkDisk(ctx context.Context, want bounds) (int, error) {
	v, err := t.volume(ctx)
	if err != nil {
		return 0, err
	}
	name := t.file("copy.img")
	defer func() { _ = os.Remove(name) }() // the clean-up tries again
	export := api.ExportArgs{Volume: v.Name(), File: name, ToFormat: storage.Raw}
	if _, err := t.submit(ctx, api.KindVolumeExport, t.Host, export); err != nil {
		return 0, err
	}
	f, err := os.Open(name)
	if err != nil {
		return 0, err
	}
	defer func() { _ = f.Close() }()
	count, err := countWrites(f)
	if err != nil {
		return count, err
	}
	if count < want.least || count > want.most {
		return count, fmt.Errorf("the disk has %d writes of the guest, but should have between %d and %d", count, want.least, want.most)
	}
	return count, nil
}
