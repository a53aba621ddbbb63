package cluster

import (
	"testing"

	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/internal/base/run"
)

// Two programs of `virtlvm run`, and a request for all volumes of vm1.
var (
	FirstTool  = run.Process{PID: 5000001, Start: 1}
	SecondTool = run.Process{PID: 5000002, Start: 1}
	WholeGuest = api.ProcessHoldRequest{Guest: "vm1"}
)

// StartTool begins a program of `virtlvm run`, which holds the requested volumes.
func StartTool(h *Host, p run.Process, req api.ProcessHoldRequest) error {
	h.Processes.Store(p, true)
	req.Program = "a tool"
	_, err := h.Engine().HoldForProcess(ctx, p, req, "operator uid 0")
	return err
}

// ExitTool ends a program of `virtlvm run`, and returns the volumes that remain active.
func ExitTool(t *testing.T, h *Host, p run.Process) (remaining []string) {
	t.Helper()
	h.Processes.Delete(p)
	result, err := h.Engine().ReleaseProcess(ctx, p.PID)
	require.NoError(t, err)
	return result.Remaining
}

// ToolHosts defines vm1 on two hosts, with the overlay vm1 above base.
func ToolHosts(t *testing.T) (c *Cluster, a, b *Host) {
	t.Helper()
	c = New(t, "kvm-a", "kvm-b")
	AddVolumes(t, c, "vm1", "base", "spare")
	MakeOverlay(t, c, "vm1", "/dev/vg_san/base", "raw")
	for _, h := range c.Hosts {
		Define(t, h, "vm1", 1, Disk{Path: "vm1", Format: "qcow2"})
	}
	return c, c.Hosts["kvm-a"], c.Hosts["kvm-b"]
}

// ToolModes returns the lock modes of vm1, base and spare.
func ToolModes(h *Host) string { return h.Mode("vm1") + " " + h.Mode("base") + " " + h.Mode("spare") }
