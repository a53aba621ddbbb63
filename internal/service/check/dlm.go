package check

import (
	"context"
	"maps"
	"slices"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/san/dlm"
)

// DLM is the state of dlm. It is empty unless a managed VG uses dlm.
type DLM struct {
	Nodes   map[string]Got[map[int]dlm.Node] // by VG, of started lockspaces
	Fencing Got[bool]
}

func (s *Sources) gatherDLM(ctx context.Context, f *Facts) {
	if !f.uses(model.LockDLM) {
		return
	}
	reader := dlm.Reader{Runner: s.Runner, Sys: s.Sys}
	f.DLM = DLM{Nodes: map[string]Got[map[int]dlm.Node]{}, Fencing: got(reader.Fencing(ctx))}
	for _, c := range f.managed() {
		if c.VG.LockType == model.LockDLM && c.Started {
			f.DLM.Nodes[c.VG.Name] = got(reader.Nodes(ctx, c.VG.Name))
		}
	}
}

func checkDLMFencing(f *Facts) Result {
	var found findings
	switch {
	case !f.uses(model.LockDLM):
		return skip("no volume group uses dlm")
	case f.DLM.Fencing.Err != nil:
		found.fail("start corosync and dlm_controld", "%s", f.DLM.Fencing.Err)
	case !f.DLM.Fencing.Value:
		found.fail("configure fencing in the cluster stack, and remove enable_fencing=0 from /etc/dlm/dlm.conf",
			"disabled; the locks of an unreachable host are freed while it may still be writing (split brain)")
	}
	return found.result("")
}

func checkDLMNames(f *Facts) Result {
	if len(f.DLM.Nodes) == 0 {
		return skip("no dlm lockspace is started")
	}
	const fix = "in the node list of corosync.conf, set each node's name to its host name"
	var found findings
	for _, vg := range slices.Sorted(maps.Keys(f.DLM.Nodes)) {
		nodes := f.DLM.Nodes[vg]
		if nodes.Err != nil {
			found.fail("see 'dlm_tool ls'", "%s", nodes.Err)
		}
		for _, id := range slices.Sorted(maps.Keys(nodes.Value)) {
			switch n := nodes.Value[id]; {
			case n.Self && n.Name != f.Host:
				found.fail(fix, "this host is %s, but node %d is named %q; its guests cannot migrate", f.Host, id, n.Name)
			case n.Member && api.CheckHostName(n.Name) != nil:
				found.fail(fix, "node %d has no usable name (%q); the holders of locks in %s cannot be determined", id, n.Name, vg)
			}
		}
	}
	return found.result("")
}
