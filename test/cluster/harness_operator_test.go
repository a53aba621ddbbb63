package cluster

import (
	"context"
	"errors"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
)

// operate sends an administrator's request to the daemon.
func (h *Host) operate(ctx context.Context, req api.VolumeRequest, on bool) error {
	return h.request(ctx, func(ctx context.Context, m *Engine) error {
		do := m.Deactivate
		if on {
			do = m.Activate
		}
		_, err := do(ctx, req, "operator")
		return err
	})
}

// request calls the daemon, and ends if it is killed.
func (h *Host) request(ctx context.Context, do func(context.Context, *Engine) error) error {
	d := h.Daemon()
	if d == nil {
		return errors.New("virtlvmd is down")
	}
	ctx, end := context.WithCancel(ctx)
	defer end() // as in serve
	work, back := h.c.child(ctx, "request")
	answer := make(chan error, 1)
	go func() { answer <- do(work, d.engine) }()
	select {
	case err := <-answer:
		back()
		return err
	case <-d.dead:
		return errors.New("the connection broke off")
	}
}

// giveUp deactivates a volume that an administrator has activated.
func (h *Host) giveUp(ctx context.Context, volume string) error {
	if err := h.operate(ctx, api.VolumeRequest{Volume: volume}, false); err == nil {
		return nil
	}
	for _, q := range h.c.alive() {
		if q.host == h && q.guest.Needs[volume] != "" {
			return nil // it belongs to a guest
		}
	}
	_, err := h.RunContext(ctx, "lvchange", "-an", volume)
	return err
}

// keepDisks decides what a failure during a hot-plug has left open: the guests keep their disks.
func (h *Host) keepDisks(ctx context.Context) error {
	all, err := h.Engine().ManagedVolumes(ctx)
	for _, v := range all {
		for _, tag := range v.TagsWith(model.TagSwitching) {
			if !strings.HasSuffix(tag, ":vg_san/plug") {
				continue
			}
			if _, err := h.RunContext(ctx, "lvchange", "--deltag", tag, v.Name()); err != nil {
				return err
			}
		}
	}
	return err
}

func activateAsOperator(t *testing.T, h *Host, lv, mode string) {
	t.Helper()
	_, err := h.Engine().Activate(ctx, api.VolumeRequest{Volume: "vg_san/" + lv, Mode: mode}, "operator uid 0")
	require.NoError(t, err)
}
