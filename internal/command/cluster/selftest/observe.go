package selftest

import (
	"context"
	"errors"
	"fmt"
	"regexp"
	"strconv"
	"strings"
	"time"

	"virtlvm/internal/base/model"
	"virtlvm/internal/base/run"
	"virtlvm/internal/base/view"
)

// virsh runs a command for the guest on a host. A migration needs the same access.
func (t *trial) virsh(ctx context.Context, host, verb string, options ...string) (_ string, err error) {
	uri := "qemu:///system"
	if host != t.Host {
		uri, err = t.URI(ctx, host)
		if err != nil {
			return "", err
		}
	}
	args := append([]string{"-c", uri, verb, "--domain", t.Guest}, options...)
	res, err := t.Virsh.Run(ctx, run.Cmd{Name: "virsh", Args: args, Timeout: 2 * time.Minute})
	if exit, ok := errors.AsType[*run.ExitError](err); ok {
		err = errors.New(strings.ReplaceAll(exit.Stderr, "error: ", ""))
	}
	return string(res.Stdout), err
}

// written returns a lower bound of the guest's completed writes.
func (t *trial) written() int { return t.earlier + t.current }

// awaitWrites returns when the guest has begun and completed a write since the call.
func (t *trial) awaitWrites(ctx context.Context) error {
	before := -1
	return t.await(ctx, "the guest has not written to its disk on "+t.host, func(ctx context.Context) (bool, error) {
		out, err := t.virsh(ctx, t.host, "domblkstat", "--device", t.created.Disks[0].Target)
		if err != nil {
			return false, fmt.Errorf("cannot observe the guest on %s: %w", t.host, err)
		}
		if m := regexp.MustCompile(`wr_req (\d+)`).FindStringSubmatch(out); m != nil {
			t.current, _ = strconv.Atoi(m[1]) //nolint:errcheck // it consists of digits
		}
		if before < 0 {
			before = t.current
		}
		return t.current >= before+2, nil
	})
}

// volume returns the top layer of the guest's disk.
func (t *trial) volume(ctx context.Context) (model.Volume, error) {
	dom, err := t.Local().Definition(t.Guest, t.created.UUID)
	if err != nil {
		return model.Volume{}, err
	}
	if dom == nil || len(dom.Disks) == 0 {
		return model.Volume{}, fmt.Errorf("guest %s has no disk on %s any more", t.Guest, t.Host)
	}
	v, _, err := t.GuestDisks().VolumeOf(view.New(ctx), dom, dom.Disks[0])
	return v, err
}

func (t *trial) volumeSize(ctx context.Context) (int64, error) {
	v, err := t.Engine.Lookup(view.New(ctx), t.created.Disks[0].Volume)
	return v.Size, err
}
