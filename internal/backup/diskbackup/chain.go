package diskbackup

import (
	"context"
	"fmt"
	"slices"

	"virtlvm/internal/backup/backupdir"
	"virtlvm/internal/backup/nbd"
	"virtlvm/internal/backup/nbdserver"
	"virtlvm/internal/backup/storagedaemon"
	"virtlvm/internal/disk/storage"
)

// exportChain calls use with the content of a chain of backups.
func (j Job) exportChain(ctx context.Context, from backupdir.Source, use func(context.Context, nbd.Export) error) error {
	c := from.Chain
	return from.Serve(ctx, func(ctx context.Context, socket string) error {
		g := newGraph()
		var top any
		for i, l := range slices.Backward(c.Images) {
			name := fmt.Sprint("image", i)
			node := args{"driver": storage.Qcow2, "node-name": name, "read-only": true, "file": nbdserver.Node(socket, i), "backing": top}
			if c.Encrypted() {
				g.secrets["key"] = c.Encryption
				node["encrypt"] = args{"format": storage.LUKS, "key-secret": "key"}
			}
			g.files = append(g.files, l.File) // the files only confine the daemon
			g.nodes = append(g.nodes, node)
			top = name
		}
		return j.open(ctx, g, func(m *storagedaemon.Monitor) {
			export := nbd.Export{Socket: m.Export("disk", args{"node-name": top}), Name: "disk"}
			m.Then(func() error { return use(ctx, export) })
		})
	})
}

// withParent calls use with the chain that the increment of a disk is based on. No prune changes it meanwhile.
func (j Job) withParent(ctx context.Context, d *disk, use func(backupdir.Source) error) error {
	unlock, err := j.repo().Share(ctx)
	if err != nil {
		return err
	}
	defer unlock()
	parent, err := j.repo().Checker(backupdir.Headers).OpenDisk(ctx, d.Parent, d.Target)
	if err != nil {
		return err
	}
	return use(backupdir.Source{Repo: j.repo(), Chain: parent.Chain(d.Target), Partial: true})
}
