package cluster

import (
	"testing"

	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/internal/base/run"
)

var (
	firstTool  = run.Process{PID: 5000001, Start: 1}
	secondTool = run.Process{PID: 5000002, Start: 1}
	wholeGuest = api.ProcessHoldRequest{Guest: "vm1"}
)

func startTool(h *Host, p run.Process, req api.ProcessHoldRequest) error {
	h.processes.Store(p, true)
	req.Program = "a tool"
	_, err := h.Engine().HoldForProcess(ctx, p, req, "operator uid 0")
	return err
}

func exitTool(t *testing.T, h *Host, p run.Process) (remaining []string) {
	t.Helper()
	h.processes.Delete(p)
	result, err := h.Engine().ReleaseProcess(ctx, p.PID)
	require.NoError(t, err)
	return result.Remaining
}

// toolHosts defines vm1 on two hosts, with the overlay vm1 above base.
func toolHosts(t *testing.T) (c *Cluster, a, b *Host) {
	t.Helper()
	c = New(t, "kvm-a", "kvm-b")
	lvs(t, c, "vm1", "base", "spare")
	qcow2(t, c, "vm1", "/dev/vg_san/base", "raw")
	for _, h := range c.Hosts {
		define(t, h, "vm1", 1, Disk{Path: "vm1", Format: "qcow2"})
	}
	return c, c.Hosts["kvm-a"], c.Hosts["kvm-b"]
}

func toolModes(h *Host) string { return h.Mode("vm1") + " " + h.Mode("base") + " " + h.Mode("spare") }
