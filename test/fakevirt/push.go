package fakevirt

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os/exec"
	"slices"
	"strings"

	"libvirt.org/go/libvirtxml"
)

// Push runs the block job of a push backup for one disk in a real qemu-storage-daemon. layers are as in Export.
func Push(ctx context.Context, d libvirtxml.DomainBackupPushDisk, passphrase string, layers []ExportLayer) error {
	cmd := exec.CommandContext(ctx, "/usr/bin/qemu-storage-daemon", "--chardev", "stdio,id=qmp", "--monitor", "chardev=qmp")
	in, _ := cmd.StdinPipe() // Start fails too
	out, _ := cmd.StdoutPipe()
	if err := cmd.Start(); err != nil {
		return err
	}
	m := monitor{json.NewEncoder(in), json.NewDecoder(out)}
	err := errors.Join(m.do("qmp_capabilities", object{}), m.do("object-add", object{"qom-type": "secret", "id": "key", "data": passphrase}))
	encrypted := d.Target.Encryption != nil
	var top any
	for i, l := range slices.Backward(layers) {
		node := l.node(fmt.Sprint("layer", i), top, encrypted)
		top, err = node["node-name"], errors.Join(err, m.do("blockdev-add", node))
	}
	target := ExportLayer{Path(d.Target), d.Driver.Type}.node("target", nil, encrypted)
	target["read-only"] = false
	job := object{"job-id": "backup", "device": top, "target": "target", "sync": "full"}
	if d.Incremental != "" {
		job["sync"], job["bitmap"] = "incremental", "changes"
		err = errors.Join(err, m.do("block-dirty-bitmap-add", object{"node": top, "name": "changes", "disabled": true}))
		for i := range layers {
			part := object{"node": fmt.Sprint("layer", i), "name": d.Incremental}
			unmerged := m.do("block-dirty-bitmap-merge", object{"node": top, "target": "changes", "bitmaps": []object{part}})
			if i > 0 && strings.Contains(fmt.Sprint(unmerged), "not found") {
				break
			}
			err = errors.Join(err, unmerged)
		}
	}
	if err = errors.Join(err, m.do("blockdev-add", target)); err == nil {
		err = m.runJob("blockdev-backup", job)
	}
	return errors.Join(err, m.do("quit", object{}), cmd.Wait())
}

// runJob waits for the end of a block job, which can precede the reply to its command.
func (m monitor) runJob(command string, args object) error {
	if err := m.in.Encode(object{"execute": command, "arguments": args}); err != nil {
		return err
	}
	for {
		var e struct {
			Event string
			Error struct{ Desc string }
			Data  struct{ Error string }
		}
		switch err := m.out.Decode(&e); {
		case err != nil:
			return err
		case e.Error.Desc+e.Data.Error != "":
			return errors.New(e.Error.Desc + e.Data.Error)
		case e.Event == "BLOCK_JOB_COMPLETED":
			return nil
		}
	}
}
