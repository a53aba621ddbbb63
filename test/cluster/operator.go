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

// Operate sends an administrator's request to the daemon.
func (h *Host) Operate(ctx context.Context, req api.VolumeRequest, on bool) error {
	return h.Request(ctx, func(ctx context.Context, m *Engine) error {
		do := m.Deactivate
		if on {
			do = m.Activate
		}
		_, err := do(ctx, req, "operator")
		return err
	})
}

// Request calls the daemon, and ends if it is killed.
func (h *Host) Request(ctx context.Context, do func(context.Context, *Engine) error) error {
	d := h.Daemon()
	if d == nil {
		return errors.New("virtlvmd is down")
	}
	ctx, end := context.WithCancel(ctx)
	defer end() // as in serve
	work, back := h.Cluster.child(ctx, "request")
	answer := make(chan error, 1)
	go func() { answer <- do(work, d.Engine) }()
	select {
	case err := <-answer:
		back()
		return err
	case <-d.Dead:
		return errors.New("the connection broke off")
	}
}

// GiveUp deactivates a volume that an administrator has activated.
func (h *Host) GiveUp(ctx context.Context, volume string) error {
	if err := h.Operate(ctx, api.VolumeRequest{Volume: volume}, false); err == nil {
		return nil
	}
	for _, q := range h.Cluster.Alive() {
		if q.Host == h && q.Watched.Needs[volume] != "" {
			return nil // it belongs to a guest
		}
	}
	_, err := h.RunContext(ctx, "lvchange", "-an", volume)
	return err
}

// KeepDisks decides what a failure during a hot-plug has left open: the guests keep their disks.
func (h *Host) KeepDisks(ctx context.Context) error {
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

// ActivateAsOperator activates a volume of vg_san with an operator's hold.
func ActivateAsOperator(t *testing.T, h *Host, lv, mode string) {
	t.Helper()
	_, err := h.Engine().Activate(ctx, api.VolumeRequest{Volume: "vg_san/" + lv, Mode: mode}, "operator uid 0")
	require.NoError(t, err)
}
