// Package dlm reads the membership of the kernel's distributed lock manager. It is read-only.
package dlm

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"strconv"
	"strings"

	"virtlvm/internal/api"
	"virtlvm/internal/base/run"
)

// configuration is where dlm_controld publishes the members, relative to /sys. lvmlockd reads it too.
const configuration = "kernel/config/dlm/cluster"

// Reader queries dlm and corosync on this host.
type Reader struct {
	Runner run.Runner
	Sys    fs.FS
}

// Node is a node of the corosync cluster.
type Node struct {
	Name string // empty if corosync's node list has none
	Self bool
	// Member is set if the node is in the lockspace. A failed node remains a member until it has been fenced.
	Member bool
}

// Nodes returns the nodes of the cluster by ID, with their membership in a VG's lockspace.
func (r Reader) Nodes(ctx context.Context, vg string) (map[int]Node, error) {
	members, err := fs.ReadDir(r.Sys, configuration+"/spaces/lvm_"+vg+"/nodes")
	if errors.Is(err, fs.ErrNotExist) || err == nil && len(members) == 0 {
		start := api.Advise("vgchange --lockstart %s", vg)
		return nil, failure(vg, api.Errorf(api.KindLocking, "its lockspace is not started on this host; run %s", start))
	} else if err != nil {
		return nil, failure(vg, err)
	}
	res, err := r.Runner.Run(ctx, run.Cmd{Name: "corosync-cmapctl", Args: []string{"nodelist."}})
	if err != nil {
		return nil, failure(vg, fmt.Errorf("%w; check that corosync is running", err))
	}
	nodes := parseNodeList(string(res.Stdout))
	for _, m := range members {
		id, err := strconv.Atoi(m.Name())
		if err != nil {
			return nil, failure(vg, fmt.Errorf("invalid node ID %q", m.Name()))
		}
		n := nodes[id]
		n.Member = true
		nodes[id] = n
	}
	return nodes, nil
}

func failure(vg string, err error) error {
	return api.WrapError(api.KindLocking, fmt.Sprintf("cannot read the hosts of volume group %s: %v", vg, err), err)
}

// parseNodeList reads
//
//	nodelist.local_node_pos (u32) = 0
//	nodelist.node.0.name (str) = kvm-a
//	nodelist.node.0.nodeid (u32) = 1
func parseNodeList(out string) map[int]Node {
	values := map[string]string{}
	for line := range strings.Lines(out) {
		if f := strings.Fields(line); len(f) == 4 && f[2] == "=" {
			values[f[0]] = f[3]
		}
	}
	nodes := map[int]Node{}
	for key, value := range values {
		node, isID := strings.CutSuffix(key, ".nodeid")
		if id, err := strconv.Atoi(value); isID && err == nil {
			nodes[id] = Node{Name: values[node+".name"], Self: node == "nodelist.node."+values["nodelist.local_node_pos"]}
		}
	}
	return nodes
}

// Fencing reports whether dlm_controld waits for a failed node to be fenced before it frees that node's locks.
func (r Reader) Fencing(ctx context.Context) (bool, error) {
	res, err := r.Runner.Run(ctx, run.Cmd{Name: "dlm_tool", Args: []string{"dump_config"}})
	if err != nil {
		return false, err
	}
	for word := range strings.FieldsSeq(string(res.Stdout)) {
		if value, ok := strings.CutPrefix(word, "enable_fencing="); ok {
			return value != "0", nil
		}
	}
	return false, errors.New("dlm_controld does not respond")
}
