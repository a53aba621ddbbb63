package rpc

import (
	"context"
	"errors"
	"fmt"
	"os"
	"strings"

	"github.com/digitalocean/go-libvirt"
)

// MigrationProgress returns the bytes that a guest's job has sent, and whether libvirt has given the job up and is cleaning up.
func (v *Virt) MigrationProgress(ctx context.Context, uuid string) (sent int64, givenUp bool, err error) {
	type progress struct {
		sent    int64
		givenUp bool
	}
	query := func(l *libvirt.Libvirt, dom libvirt.Domain) (progress, error) {
		number, params, err := l.DomainGetJobStats(dom, 0)
		kind := libvirt.DomainJobType(number)
		return progress{jobOf(kind, params).Done, kind == libvirt.DomainJobCancelled || kind == libvirt.DomainJobFailed}, err
	}
	found, err := ask(ctx, v, "query the progress of the migration", uuid, readSockets, query)
	return found.sent, found.givenUp, err
}

// MigrationStatus returns QEMU's status of its last outgoing migration, such as "cancelling", or "" if it has begun none.
func (v *Virt) MigrationStatus(ctx context.Context, uuid string) (string, error) {
	return ask(ctx, v, "read the status of the migration", uuid, writeSockets, func(l *libvirt.Libvirt, dom libvirt.Domain) (string, error) {
		var reply struct {
			Status string
			RAM    *struct{}
		}
		if err := monitorQuery(l, dom, "query-migrate", map[string]any{}, &reply); err != nil {
			return "", err
		}
		if isArrival := reply.Status == "completed" && reply.RAM == nil; isArrival {
			return "", nil
		}
		return reply.Status, nil
	})
}

// yankInstance is a group of QEMU's connections (qapi/yank.json).
type yankInstance struct {
	Type string `json:"type"`
	Node string `json:"node-name,omitempty"`
	ID   string `json:"id,omitempty"`
}

// isMirror excludes the guest's own network disks. libvirt names the target of a mirror migration-DISK-storage.
func (i yankInstance) isMirror() bool {
	return i.Type == "block-node" && strings.HasPrefix(i.Node, "migration-")
}

func (i yankInstance) servesMigration() bool { return i.Type == "migration" || i.isMirror() }

// CutMirrors shuts down the connections over which QEMU sends the disks of a guest.
func (v *Virt) CutMirrors(ctx context.Context, uuid string) error {
	return v.yank(ctx, uuid, yankInstance.isMirror)
}

// CutMigration shuts down the connections over which QEMU sends the memory and the disks of a guest.
func (v *Virt) CutMigration(ctx context.Context, uuid string) error {
	return v.yank(ctx, uuid, yankInstance.servesMigration)
}

func (v *Virt) yank(ctx context.Context, uuid string, selected func(yankInstance) bool) error {
	return tell(ctx, v, "shut down the connections of the migration", uuid, func(l *libvirt.Libvirt, dom libvirt.Domain) error {
		var instances []yankInstance
		if err := monitorQuery(l, dom, "query-yank", map[string]any{}, &instances); err != nil {
			return err
		}
		for _, instance := range instances {
			if !selected(instance) {
				continue
			}
			err := monitorCommand(l, dom, "yank", map[string]any{"instances": []yankInstance{instance}})
			refusal, isRefusal := errors.AsType[*monitorError](err)
			hasEnded := isRefusal && refusal.Class == "DeviceNotFound"
			if err != nil && !hasEnded {
				return err
			}
		}
		return nil
	})
}

// VersionOfProcess is QEMUVersion for the QEMU of a running guest, which can be older than the installed one. It asks the
// monitor only in that case, because libvirt then reports the guest as tainted.
func (v *Virt) VersionOfProcess(ctx context.Context, uuid string, pid int) (uint64, error) {
	program, err := os.Readlink(fmt.Sprintf("/proc/%d/exe", pid))
	if err == nil && !strings.HasSuffix(program, " (deleted)") {
		return v.QEMUVersion(ctx)
	}
	return ask(ctx, v, "read the version of QEMU", uuid, writeSockets, func(l *libvirt.Libvirt, dom libvirt.Domain) (uint64, error) {
		var reply struct {
			QEMU struct{ Major, Minor, Micro uint64 }
		}
		err := monitorQuery(l, dom, "query-version", map[string]any{}, &reply)
		return reply.QEMU.Major*1_000_000 + reply.QEMU.Minor*1_000 + reply.QEMU.Micro, err
	})
}
