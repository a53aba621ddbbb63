package move

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/base/tolerate"
	"virtlvm/internal/command"
	"virtlvm/internal/command/shared/deps"
	"virtlvm/internal/disk/storage"
)

// redefinition is the result of updating the definitions of a cluster.
type redefinition struct {
	notes  string
	failed bool // a definition on a reachable host still uses the source
}

// redefineAll updates the definitions on every host after a disk has moved.
func (k mover) redefineAll(ctx context.Context, key string, disk moveDisk, r *redefinition) error {
	if reused, err := k.sourceReused(ctx, key, disk); reused || err != nil {
		return err
	}
	req := k.redefineRequest(ctx, key, disk)
	answer, err := k.redefineHere(ctx, req, func(string) bool { return false }, func() error { return nil })
	if err != nil {
		return err
	}
	r.fail(answer.Failed)
	if err := k.publishDefinitions(ctx, answer.Updated, disk.Users); err != nil {
		return err
	}
	registered := len(disk.Users) == 1 && k.Registered(disk.Users[0].UUID)
	var mu sync.Mutex
	answers := map[string]api.RedefineAnswer{}
	missed := k.Updater().Each(ctx, func(host string) (err error) {
		var answer api.RedefineAnswer
		if disk.fromFile() || disk.toFile() {
			answer, err = callRedefineFile.Do(ctx, k.Peers, host, req)
		} else {
			answer, err = callRedefine.Do(ctx, k.Peers, host, req.RedefineRequest)
		}
		mu.Lock()
		defer mu.Unlock()
		answers[host] = answer
		return err
	})
	if registered { // publish has reported them
		clear(missed)
	}
	for _, host := range slices.Sorted(maps.Keys(missed)) {
		api.Warn(ctx, api.WarnNotUpdated, host, "definitions on %s were not updated (%s): if a guest there uses %s, change it to %s with 'virtlvm guest resolve GUEST --keep %s' or 'virsh edit'",
			host, api.OneLine(missed[host].Error()), disk.Volume, pathOf(disk.Dest), k.Host)
	}
	for _, host := range slices.Sorted(maps.Keys(answers)) {
		if updated := answers[host].Updated; len(updated) > 0 {
			r.notes += fmt.Sprintf("; %s is now also in the definition of %s on %s", disk.Dest, strings.Join(updated, ", "), host)
		}
		r.fail(answers[host].Failed)
	}
	return cmp.Or(k.declareBacking(ctx, disk), ctx.Err())
}

// declareBacking adds the backing chain of a file that has become a volume, whose header AppArmor's helper cannot read. A host
// that misses it still has a correct definition.
func (k mover) declareBacking(ctx context.Context, disk moveDisk) error {
	if disk.Declare == nil || disk.toFile() {
		return nil
	}
	volume, err := k.Engine.Lookup(ctx, disk.Dest)
	if err == nil {
		_, err = k.Redeclare(ctx, volume, disk.Declare[1:])
	}
	if deps.IsNotFound(err) {
		return nil
	}
	return err
}

// publishDefinitions stores the changed definitions of registered guests, which the other hosts then follow.
func (k mover) publishDefinitions(ctx context.Context, updated []string, users []diskUser) error {
	for _, user := range users {
		updated = append(updated, user.Guest)
	}
	slices.Sort(updated)
	for _, name := range slices.Compact(updated) {
		if e, registered := k.Registry.Lookup(name); registered {
			if err := k.Updater().Publish(ctx, e.UUID, false); err != nil {
				api.Warn(ctx, api.WarnNotUpdated, "", "the record of guest %s is not updated yet: %v", name, err)
			}
		}
	}
	return ctx.Err()
}

// sourceReused reports whether the source is in use again, as it may be after a long interruption.
func (k mover) sourceReused(ctx context.Context, key string, disk moveDisk) (bool, error) {
	if disk.fromFile() {
		src, err := k.observeSource(ctx, key, disk)
		return src.exists && !src.superseded, err
	}
	src, err := k.Engine.Lookup(ctx, disk.Volume)
	if deps.IsNotFound(err) {
		return false, nil
	}
	return src.ID != disk.SourceID || !src.HasTag(model.TagSuperseded), err
}

func (r *redefinition) fail(messages []string) {
	for _, m := range messages {
		r.notes, r.failed = r.notes+"; "+m, true
	}
}

// verdict is that of a move whose data has arrived: it has not succeeded if it leaves a guest unable to start.
func (r *redefinition) verdict(moved string) command.Verdict {
	if r.failed {
		return deps.NotDone("the data was moved, but not every definition could be updated%s; %s", r.notes, moved)
	}
	return deps.Done("%s%s", moved, r.notes)
}

// checkRedefinable refuses a move that a definition on another host could not follow.
func (k mover) checkRedefinable(ctx context.Context, src storage.Volume, toVG string) error {
	hosts, err := k.Engine.Hosts(ctx)
	tolerate.Warn(ctx, "check that all hosts of the guest have the destination", err)
	for _, use := range src.Uses {
		_, known := hosts[k.Host][toVG]
		_, member := hosts[use.Host][toVG]
		switch {
		case use.Part != api.PartDisk || use.Host == k.Host:
		case use.UUID == "":
			return deps.Unsupported("%s %s; the virtlvm release there cannot update that definition: upgrade it, or undefine the guest there", src.Name(), storage.Describe(use))
		case known && !member:
			return deps.Unsupported("%s %s; that host has not joined %s: run 'vgchange --lockstart %s' there, or undefine the guest there", src.Name(), storage.Describe(use), toVG, toVG)
		}
	}
	return nil
}

// redefineRequest describes a completed move to the hosts that may define its guest.
func (k mover) redefineRequest(ctx context.Context, key string, disk moveDisk) api.RedefineFileRequest {
	from := api.LentVolume{VGUUID: disk.SourceID.VG, LVUUID: disk.SourceID.LV, Name: disk.Volume}
	req := api.RedefineFileRequest{RedefineRequest: api.RedefineRequest{From: from, To: disk.Dest, Format: disk.ToFormat}, Key: key, Inode: disk.File.Inode}
	if disk.fromFile() {
		req.Guest = disk.Users[0].UUID
	}
	if disk.toFile() {
		f, err := k.Files.StatResolved(ctx, disk.Dest)
		tolerate.Warn(ctx, "identify the new file for the other hosts", err)
		req.ToInode = f.Inode
	}
	return req
}
