package diskbackup

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"

	"virtlvm/internal/api"
	"virtlvm/internal/backup/nbd"
	"virtlvm/internal/backup/storagedaemon"
	"virtlvm/internal/disk/hostfile"
	"virtlvm/internal/disk/storage"
)

type args = storagedaemon.Args

// protocol returns the block node for the storage of a layer, and the file that it refers to, if any. Devices bypass
// the page cache, which does not see the writes of other hosts.
func (l Layer) protocol() (args, []hostfile.File) {
	node := args{"driver": "host_device", "filename": l.Path, "cache": args{"direct": true}}
	if l.File == nil {
		return node, nil
	}
	if l.File.Device == 0 {
		node = args{"driver": "file"}
	}
	node["filename"] = l.File.Ref()
	return node, []hostfile.File{*l.File}
}

// graph is a set of images for the storage daemon. It opens nothing that a header names.
type graph struct {
	files   []hostfile.File
	options []string
	nodes   []args
	secrets map[string]api.Encryption
}

// add adds an image. backing is the name of a node, or nil.
func (g *graph) add(name string, l Layer, backing any, access args) {
	file, files := l.protocol()
	file["node-name"] = name + "-file"
	node := args{"driver": l.Format, "node-name": name, "file": file["node-name"]}
	maps.Copy(file, access)
	maps.Copy(node, access)
	if l.Format == storage.Qcow2 {
		node["backing"] = backing
	}
	if secret := name + "-key"; l.Encryption.Format != "" {
		if g.secrets[secret] = l.Encryption; l.Format == storage.Qcow2 {
			node["encrypt"] = args{"format": storage.LUKS, "key-secret": secret}
		} else {
			node["driver"], node["key-secret"] = storage.LUKS, secret
		}
	}
	text, _ := json.Marshal(file) // strings, booleans and maps only
	g.files, g.options, g.nodes = append(g.files, files...), append(g.options, "--blockdev", string(text)), append(g.nodes, node)
}

func newGraph() *graph { return &graph{secrets: map[string]api.Encryption{}} }

func (j Job) open(ctx context.Context, g *graph, use func(*storagedaemon.Monitor)) error {
	return g.open(ctx, j.Files, j.Libvirt, use)
}

// open calls use while the images are open. Passphrases travel over the monitor.
func (g *graph) open(ctx context.Context, files *hostfile.FS, keys Secrets, use func(*storagedaemon.Monitor)) error {
	var secrets []args
	for id, e := range g.secrets {
		passphrase, err := keys.Passphrase(ctx, e)
		if err != nil {
			return err
		}
		secrets = append(secrets, args{"qom-type": "secret", "id": id, "format": "base64", "data": passphrase})
	}
	return storagedaemon.Run(ctx, files, g.files, g.options, func(m *storagedaemon.Monitor) {
		for _, secret := range secrets {
			m.Do("object-add", secret)
		}
		for _, node := range g.nodes {
			m.Do("blockdev-add", node)
		}
		use(m)
	})
}

// editTop opens the top layer for writing. That must be brief, because a crash meanwhile invalidates its bitmaps.
func editTop(ctx context.Context, files *hostfile.FS, keys Secrets, top Layer, edit func(m *storagedaemon.Monitor, node string)) error {
	g := newGraph()
	g.add("top", top, nil, nil)
	if err := g.open(ctx, files, keys, func(m *storagedaemon.Monitor) { edit(m, "top") }); err != nil {
		return fmt.Errorf("cannot update the dirty bitmaps of %s: %w", top.Path, err)
	}
	return nil
}

// copyStopped copies a disk that no guest is using.
func (j Job) copyStopped(ctx context.Context, d *disk) error {
	return j.exportLayers(ctx, d, 0, func(from source) error { return j.copyDisk(ctx, d, from) })
}

// exportLayers calls use with a disk as its layer number top shows it.
func (j Job) exportLayers(ctx context.Context, d *disk, top int, use func(source) error) error {
	g, layer := newGraph(), func(i int) string { return fmt.Sprint("layer", i) }
	var backing any
	for i := len(d.chain) - 1; i >= top; i-- {
		g.add(layer(i), d.chain[i], backing, args{"read-only": true, "force-share": j.Manifest.Running})
		backing = layer(i)
	}
	return j.open(ctx, g, func(m *storagedaemon.Monitor) {
		from := source{data: nbd.Export{Socket: m.Export("disk", args{"node-name": layer(top)}), Name: "disk"}}
		for i := top; i < d.depth; i++ {
			from.changes = append(from.changes, nbd.Export{Socket: m.Export(layer(i), args{"bitmaps": []string{d.since}}), Name: layer(i), Bitmap: d.since})
		}
		m.Then(func() error { return use(from) })
	})
}
