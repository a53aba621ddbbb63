package fakevirt

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"

	"libvirt.org/go/libvirtxml"
)

// ExportLayer is an image of an exported disk.
type ExportLayer struct{ File, Format string }

// Export serves the disks of a pull backup with a real qemu-storage-daemon. Like libvirt, it merges the parts of each
// bitmap. The guest must not write meanwhile. layers returns the images of a disk, top first. All encrypted ones have the
// same passphrase.
func Export(ctx context.Context, root string, pull *libvirtxml.DomainBackupPull, passphrase string, layers func(target string) []ExportLayer) (stop func(), _ error) {
	cmd := exec.CommandContext(context.WithoutCancel(ctx), "/usr/bin/qemu-storage-daemon", "--chardev", "stdio,id=qmp", "--monitor", "chardev=qmp")
	cmd.Dir = root + filepath.Dir(pull.Server.UNIX.Socket) // the whole path is too long for a socket
	in, _ := cmd.StdinPipe()                               // Start fails too
	out, _ := cmd.StdoutPipe()
	if err := errors.Join(os.MkdirAll(cmd.Dir, 0o700), cmd.Start()); err != nil {
		return nil, err
	}
	stop = sync.OnceFunc(func() { _, _ = cmd.Process.Kill(), cmd.Wait() })
	m := monitor{json.NewEncoder(in), json.NewDecoder(out)}
	err := errors.Join(m.do("qmp_capabilities", object{}), m.do("object-add", object{"qom-type": "secret", "id": "key", "data": passphrase}),
		m.do("nbd-server-start", object{"addr": object{"type": "unix", "data": object{"path": filepath.Base(pull.Server.UNIX.Socket)}}}))
	for _, d := range pull.Disks.Disks {
		err = errors.Join(err, m.export(d, append([]ExportLayer{{root + Path(d.Scratch), d.Driver.Type}}, layers(d.Name)...)))
	}
	if err != nil {
		stop()
	}
	return stop, err
}

type object = map[string]any

type monitor struct {
	in  *json.Encoder
	out *json.Decoder
}

func (m monitor) do(command string, args object) error {
	var reply struct{ Return, Error json.RawMessage }
	err := m.in.Encode(object{"execute": command, "arguments": args})
	for err == nil && reply.Return == nil && reply.Error == nil {
		err = m.out.Decode(&reply)
	}
	if reply.Error != nil {
		return fmt.Errorf("%s: %s", command, reply.Error)
	}
	return err
}

// node returns the arguments of blockdev-add for a layer.
func (l ExportLayer) node(name string, backing any, encrypted bool) object {
	node := object{"driver": l.Format, "node-name": name, "read-only": true, "file": object{"driver": "file", "filename": l.File, "locking": "off"}}
	switch {
	case l.Format == "qcow2" && encrypted:
		node["backing"], node["encrypt"] = backing, object{"format": "luks", "key-secret": "key"}
	case l.Format == "qcow2":
		node["backing"] = backing
	case encrypted:
		node["driver"], node["key-secret"] = "luks", "key"
	}
	return node
}

// export serves the first layer, which is the scratch image.
func (m monitor) export(d libvirtxml.DomainBackupPullDisk, layers []ExportLayer) (failed error) {
	var top any
	for i, l := range slices.Backward(layers) {
		node := l.node(fmt.Sprint(d.Name, i), top, d.Scratch.Encryption != nil)
		top, failed = node["node-name"], errors.Join(failed, m.do("blockdev-add", node))
	}
	export := object{"type": "nbd", "id": "export-" + d.Name, "node-name": top, "name": d.ExportName}
	if d.Incremental != "" {
		export["bitmaps"] = []string{d.ExportBitmap}
		failed = errors.Join(failed, m.do("block-dirty-bitmap-add", object{"node": top, "name": d.ExportBitmap, "disabled": true}))
		for i := 1; i < len(layers); i++ {
			part := object{"node": fmt.Sprint(d.Name, i), "name": d.Incremental}
			err := m.do("block-dirty-bitmap-merge", object{"node": top, "target": d.ExportBitmap, "bitmaps": []object{part}})
			if i > 1 && strings.Contains(fmt.Sprint(err), "not found") {
				break
			}
			failed = errors.Join(failed, err)
		}
	}
	return errors.Join(failed, m.do("block-export-add", export))
}
