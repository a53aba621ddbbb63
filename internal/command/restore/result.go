package restore

import (
	"context"
	"fmt"
	"strings"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/command"
	"virtlvm/internal/command/deps"
	"virtlvm/internal/libvirt/gueststate"
)

func (p plan) failed(reason string) command.Verdict {
	return deps.NotDone("cannot restore guest %s from backup %s: %s", p.Name, p.Backup, reason)
}

func (p plan) done(host string) command.Verdict {
	v := deps.Done("guest %s was restored on %s from backup %s", p.Name, host, p.Backup)
	for _, d := range p.Disks {
		v.Reason += fmt.Sprintf("; %s is %s", d.Target, d.To)
	}
	if len(p.Old) > 0 {
		v.Reason += fmt.Sprintf("; previous volumes, kept and tagged %s: %s", model.TagSuperseded, strings.Join(p.oldNames(), ", "))
	}
	return v
}

// notes describes what only the executor can observe.
func (k restorer) notes(p plan, key string) (text string) {
	dom, _ := k.defined(p)
	if dom == nil {
		return ""
	}
	for _, d := range p.Disks {
		if !d.attachedTo(dom) {
			text += fmt.Sprintf("; warning: %s is not attached, because disk %s was not in the persistent definition", d.To, d.Target)
		}
	}
	for _, l := range gueststate.Locations(dom, k.Resolver) {
		for _, name := range gueststate.Replaced(k.Resolver.Root+l.Path, key) {
			text += fmt.Sprintf("; the previous %s state is in %s", l.Name, strings.TrimPrefix(name, k.Resolver.Root))
		}
	}
	return text
}

// Result implements deps.Command.
func (restorer) Result(_ context.Context, c command.Command, p plan) any {
	r := api.BackupRestoreResult{Guest: p.Name, UUID: p.UUID, Host: c.Executor, Backup: p.Backup, Replaced: p.oldNames()}
	for _, d := range p.Disks {
		r.Disks = append(r.Disks, d.ClonedDisk)
	}
	return r
}
