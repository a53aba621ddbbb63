package sweep

import (
	"cmp"
	"context"
	_ "embed"
	"errors"
	"fmt"
	"os"
	"strings"
	"time"

	"virtlvm/test/e2e/cluster"
)

//go:embed prelude.sh
var prelude string

// trial is one guest on which a case is tried. It has the volume groups of a slot to itself, because an LVM command that
// waits for the power cut blocks all changes to its group.
type trial struct {
	*Sweep
	Case
	slot   string
	guest  string
	ledger ledger
	host   *cluster.Host // on which the guest runs, or nil
	chosen bool          // the administrator had to choose the current image

	losses error // do not end the trial
	failed error // does
}

func (t *trial) vg() string             { return "vg_" + t.slot }
func (t *trial) secondVG() string       { return t.vg() + "b" }
func (t *trial) dir() string            { return sharedDir + "/" + t.guest }
func (t *trial) socket() string         { return "/run/" + t.guest + ".serial" }
func (t *trial) statusFile() string     { return "/run/libvirt/qemu/" + t.guest + ".xml" }
func (t *trial) definitionFile() string { return "/etc/libvirt/qemu/" + t.guest + ".xml" }

func (t *trial) shell(ctx context.Context, h *cluster.Host, script string) error {
	ctx, cancel := context.WithTimeout(ctx, 3*patience)
	defer cancel()
	variables := fmt.Sprintf("g=%s vg=%s vg2=%s dir=%s socket=%s\n", t.guest, t.vg(), t.secondVG(), t.dir(), t.socket())
	r, err := h.Run(ctx, variables+". "+sharedDir+"/prelude.sh\n"+script)
	if err == nil && r.Exit != 0 {
		return fmt.Errorf("%q on %s: exit code %d: %s", script, h.Name, r.Exit, r.Output())
	}
	return err
}

// retry is cluster.Eventually with longer pauses, because many trials wait at once. It also reports the first error,
// of which the later ones may be a consequence.
func retry(ctx context.Context, try func() error) error {
	deadline := time.Now().Add(patience)
	var first error
	for pause := 500 * time.Millisecond; ; pause = min(2*pause, 4*time.Second) {
		err := try()
		if err == nil || ctx.Err() != nil {
			return err
		}
		first = cmp.Or(first, err)
		if time.Now().After(deadline) {
			return fmt.Errorf("%w\nthe first attempt: %w", err, first)
		}
		time.Sleep(pause)
	}
}

func (t *trial) await(ctx context.Context, h *cluster.Host, script string) error {
	return retry(ctx, func() error { return t.shell(ctx, h, script) })
}

func (t *trial) write() error { return t.ledger.write(t.host.Path(t.socket()), patience) }

// prepare creates a guest that has written, and has a backup on which the next one can build.
func (t *trial) prepare(ctx context.Context) error {
	op := t.Operation
	t.host = t.cluster.A
	if op.arrives {
		t.host = t.cluster.B
	}
	create := op.create
	if op.protected {
		create += "; virtlvm ha enable $g"
	}
	if op.stopped { // no write follows the backup, so a restore or a revert gives none up
		return t.shell(ctx, t.host, create+"; backup; "+op.prepare)
	}
	if op.create != raw { // which keeps no dirty bitmap
		create += "; backup"
	}
	if err := t.shell(ctx, t.host, create+"; start; "+op.prepare); err != nil {
		return err
	}
	return t.write()
}

// restart starts the guest after the failure, unless it has survived or restarts automatically.
func (t *trial) restart(ctx context.Context) error {
	h := t.cluster.A
	if !h.Running() {
		h = t.cluster.B
	}
	t.host = nil
	return retry(ctx, func() error {
		err := t.verify("after the restart")
		if err == nil || t.Operation.protected {
			return err
		}
		err = t.shell(ctx, h, "start")
		switch {
		case err == nil:
			return t.verify("after the restart")
		case t.Operation.migrates && !t.cluster.A.Running():
			return nil // see startAgain
		case t.Operation.switchesTo != "" && strings.Contains(err.Error(), "has the newest writes"):
			return errors.Join(err, t.choose(ctx, h))
		}
		return err
	})
}

// choose follows "Choose the current image" in the manual, as an administrator who inspects the former top image.
func (t *trial) choose(ctx context.Context, h *cluster.Host) error {
	top, err := t.san.Volume(t.vg(), t.guest+"-top")
	if err != nil {
		return err
	}
	image, err := os.ReadFile(top.Data)
	if err != nil {
		return err
	}
	t.chosen = true
	script := "virtlvm guest resolve $g --keep " + h.Name
	if !t.ledger.newestIsIn(image) {
		script = `uuid="<uuid>$(virsh domuuid $g)</uuid>" define ` + t.Operation.switchesTo + " qcow2; " + script
	}
	return t.shell(ctx, h, script)
}

// verify has the guest read all its writes, wherever it runs, and make another.
func (t *trial) verify(when string) error {
	var running []*cluster.Host
	for _, h := range t.cluster.Hosts() {
		if !h.Running() {
			continue
		}
		status, err := readOptional(h.Path(t.statusFile()))
		if err != nil {
			return err
		}
		if isRunning(status) {
			running = append(running, h)
		}
	}
	if len(running) != 1 {
		return fmt.Errorf("%s, the guest runs on %d hosts", when, len(running))
	}
	blocks, err := t.ledger.read(running[0].Path(t.socket()))
	if err != nil {
		return err
	}
	t.host = running[0]
	t.check(when+" on "+t.host.Name, blocks)
	return t.write()
}

func (t *trial) check(when string, blocks []byte) {
	if err := t.ledger.check(blocks); err != nil {
		t.losses = errors.Join(t.losses, fmt.Errorf("%s, %w", when, err))
	}
}

// startAgain lets all hosts finish their commands, and then boots the guest on the other host.
func (t *trial) startAgain(ctx context.Context) error {
	if t.host == nil {
		if err := t.restart(ctx); err != nil {
			return err
		}
	}
	if err := t.awaitCommands(ctx); err != nil {
		return err
	}
	if t.Operation.migrates { // the command may have continued when its destination returned
		if err := t.verify("after the end of the command"); err != nil {
			return err
		}
	}
	if err := t.shell(ctx, t.host, "virsh -q destroy $g"); err != nil {
		return err
	}
	other := t.cluster.A
	if t.host == other {
		other = t.cluster.B
	}
	if err := t.await(ctx, other, "start"); err != nil {
		return err
	}
	if t.Fault == PowerCut {
		return t.verify("after the host's return and another start")
	}
	return t.verify("after another start")
}

func (t *trial) awaitCommands(ctx context.Context) error {
	return t.cluster.All(func(h *cluster.Host) error {
		return t.await(ctx, h, `open=$(virtlvm command list --state open --limit 1000); ! grep -w $g <<<"$open"`)
	})
}

// backUp checks the next backup, without virtlvm.
func (t *trial) backUp(ctx context.Context) error {
	const script = `backup; images=($(ls -t $dir/backups/$g/*.vda.qcow2)); qemu-img convert -f qcow2 -O raw ${images[0]} $dir/backup.raw`
	if err := t.await(ctx, t.host, script); err != nil {
		return err
	}
	image, err := os.Open(t.cluster.SharedPath(t.dir() + "/backup.raw"))
	if err != nil {
		return err
	}
	defer image.Close()
	blocks := make([]byte, t.ledger.requested+1)
	for n := range blocks {
		if _, err := image.ReadAt(blocks[n:n+1], int64(n)*blockSize); err != nil {
			return err
		}
	}
	t.check("in the next backup", blocks)
	return nil
}

// verdict returns what went wrong, with the volumes as evidence.
func (t *trial) verdict() error {
	failed := errors.Join(t.losses, t.failed)
	if failed == nil {
		return nil
	}
	now, err := t.storedFacts()
	return errors.Join(fmt.Errorf("%w\nvolumes in the end:%s", failed, facts{}.changesTo(now)[kindTags]), err)
}

// remove empties the slot.
func (t *trial) remove(ctx context.Context) error {
	t.host = cmp.Or(t.host, t.cluster.A)
	unregister := "virtlvm guest unregister $g"
	if t.Operation.protected {
		unregister = "virtlvm ha disable $g; " + unregister
	}
	const stop = "[[ $(lvs $vg $vg2) == *virtlvm-record* ]] || exit 0; virsh -q destroy $g || virtlvm guest stop $g --force || true; "
	if err := t.await(ctx, t.host, stop+unregister); err != nil {
		return err
	}
	if err := t.cluster.All(func(h *cluster.Host) error { return t.await(ctx, h, "remove_here") }); err != nil {
		return err
	}
	return t.await(ctx, t.host, "lvremove -qq -y "+strings.Join(t.groups(), " ")+"; rm -r $dir")
}

// groups returns the volume groups that the trial needs.
func (t *trial) groups() []string {
	if strings.Contains(t.Operation.run, "$vg2") {
		return []string{t.vg(), t.secondVG()}
	}
	return []string{t.vg()}
}
