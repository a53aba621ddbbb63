package rpc

import (
	"context"
	"encoding/json"
	"errors"

	"github.com/digitalocean/go-libvirt"
)

type monitorError struct{ Class, Desc string }

func (e *monitorError) Error() string { return e.Desc }

// monitorCommand runs a QMP command for which libvirt has no API. libvirt then reports the guest as tainted.
func monitorCommand(l *libvirt.Libvirt, dom libvirt.Domain, name string, args map[string]any) error {
	return monitorQuery(l, dom, name, args, nil)
}

// monitorQuery is like monitorCommand, and decodes the command's result.
func monitorQuery(l *libvirt.Libvirt, dom libvirt.Domain, name string, args map[string]any, result any) error {
	command, err := json.Marshal(map[string]any{"execute": name, "arguments": args})
	if err != nil {
		return err
	}
	text, err := l.QEMUDomainMonitorCommand(dom, string(command), 0)
	reply := struct {
		Return any
		Error  *monitorError
	}{Return: result}
	if err == nil {
		err = json.Unmarshal([]byte(text), &reply)
	}
	if err == nil && reply.Error != nil {
		return reply.Error
	}
	return err
}

// ActivateDisks lets QEMU take over the images of a paused guest.
func (v *Virt) ActivateDisks(ctx context.Context, uuid string) error {
	return tell(ctx, v, "activate the disks of the paused guest", uuid, func(l *libvirt.Libvirt, dom libvirt.Domain) error {
		err := monitorCommand(l, dom, "blockdev-set-active", map[string]any{"active": true})
		if e, ok := errors.AsType[*monitorError](err); ok && e.Class == "CommandNotFound" {
			return activateByExport(l, dom)
		}
		return err
	})
}

// activateByExport serves QEMU before 10, which has no command for that. It activates a node when it is asked to export
// it, before it finds that no NBD server is running.
func activateByExport(l *libvirt.Libvirt, dom libvirt.Domain) error {
	const id = "virtlvm-activate"
	var nodes []struct {
		Name string `json:"node-name"`
	}
	if err := monitorQuery(l, dom, "query-named-block-nodes", map[string]any{"flat": true}, &nodes); err != nil {
		return err
	}
	for _, node := range nodes {
		err := monitorCommand(l, dom, "block-export-add", map[string]any{"type": "nbd", "id": id, "node-name": node.Name})
		if err == nil { // a backup has started a server
			err = monitorCommand(l, dom, "block-export-del", map[string]any{"id": id})
		} else if _, refused := errors.AsType[*monitorError](err); refused {
			continue
		}
		if err != nil {
			return err
		}
	}
	return nil
}
