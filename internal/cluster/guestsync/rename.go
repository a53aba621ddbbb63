package guestsync

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"

	"virtlvm/internal/api"
	"virtlvm/internal/base/jsondoc"
	"virtlvm/internal/base/model"
	"virtlvm/internal/cluster/definition"
	"virtlvm/internal/cluster/statesync"
	"virtlvm/internal/engine/activation"
	"virtlvm/internal/libvirt/domain"
	"virtlvm/internal/libvirt/domain/domainedit"
	"virtlvm/internal/libvirt/gueststate"
	"virtlvm/internal/libvirt/running"
	"virtlvm/internal/peer/hosts"
)

// The rename of a stopped guest that is not registered. A registered guest is renamed by an update of its record, whose
// definition each host then installs (install.go).
//
// Steps:
//  1. Rename this host's copy, so that its NVRAM is complete at the path in the definition at every moment:
//     a. If the NVRAM is named after the guest, write both paths to a file (nvramMove). Copy the NVRAM to the new path,
//     and define the guest with that path.
//     b. Have libvirt rename the guest.
//     c. Move the NVRAM that was set aside to the new path too, and remove the NVRAM at the former one and the file.
//  2. Leave a notice for each host that is down (notices.go).
//  3. Have the other live hosts do step 1.
//  4. Leave a notice for each host that has failed at that.
//
// Commit point: the new name in this host's definition, in step 1b.
//
// After a crash: before the commit point, the guest has its former name everywhere, and here possibly the new path. After
// it, some hosts may have the former name, and the former NVRAM may remain. In both cases, the command's repetition does
// what is missing. A host with a notice renames its copy by itself, and finds a former path in the file of step 1a. If this
// host stays down, the others keep the former name until somebody repeats the command.

// renameQuery is the request of callRename.
type renameQuery struct {
	UUID string `json:"uuid"`
	From string `json:"from,omitempty"` // for a repetition, which finds the new name
	To   string `json:"to"`
}

// RenameCopies renames a stopped guest that is not registered, first on this host and then on the others. It can be
// repeated. The hosts that it has missed get a notice, for which it creates a record in vg if necessary.
func (r *Registry) RenameCopies(ctx context.Context, w activation.Owner, uuid, from, to, vg string) (missed map[string]error, err error) {
	live, missed, err := r.liveAndDownHosts(ctx, vg)
	if err != nil {
		return nil, err
	}
	query := renameQuery{UUID: uuid, From: from, To: to}
	if err := r.renameCopy(ctx, query, false); err != nil {
		return nil, err
	}
	if err := r.postNotices(ctx, w, uuid, to, vg, model.TagRenamed, missed); err != nil {
		return nil, err
	}

	_, missing := hosts.Ask(ctx, hosts.Group{Names: live}, r.engine.Remote.Branching("tells"), callRename, nil, query)
	failed := statesync.ReasonsOf(missing)
	maps.Copy(missed, failed)
	interrupted := ctx.Err()
	postErr := r.postNotices(ctx, w, uuid, to, vg, model.TagRenamed, failed)
	return missed, errors.Join(interrupted, postErr)
}

// answerRename renames this host's copy of a guest for another host.
func (r *Registry) answerRename(ctx context.Context, _ string, query renameQuery) (api.None, error) {
	if err := statesync.CheckUUID(query.UUID); err != nil {
		return api.None{}, err
	}
	return api.None{}, r.renameCopy(ctx, query, false)
}

// renameCopy renames this host's copy of a guest, or completes an interrupted rename. late is set if this host has learnt
// of the rename from a notice.
func (r *Registry) renameCopy(ctx context.Context, query renameQuery, late bool) error {
	local, readErr := r.files.read(query.UUID, query.To)
	if err := domainedit.CheckFileName(query.To); err != nil {
		return err
	}
	if readErr != nil {
		return readErr
	}
	if local.domain == nil {
		return nil
	}
	if err := r.completeNVRAMMove(query.UUID); err != nil {
		return err
	}
	defined, err := r.Defined()
	if err != nil {
		return err
	}

	from := query.From
	hasFormerName := local.domain.Name != query.To
	if hasFormerName {
		from = local.domain.Name
	}
	formerPath, newPath := nvramPaths(local, from, query.To)
	nvramMoves := from != "" && formerPath != newPath
	if nvramMoves && late {
		// By now, a new guest may have the former name, and with it the former path on a shared file system.
		nvramMoves = gueststate.Local(r.Resolver.Root + formerPath)
	}

	if hasFormerName {
		if err := r.checkRenamable(local.domain, query.To, newPath, defined); err != nil {
			return err
		}
		if nvramMoves {
			move := nvramMove{Version: model.DirRenames.Version, From: formerPath, To: newPath}
			if err := r.nvramMoveFile(query.UUID).Write(move); err != nil {
				return err
			}
		}
		err := r.Local.Change(ctx, query.UUID, func(turn *definition.Turn) error {
			return r.renameDefinition(ctx, turn, local, query.To, nvramMoves)
		})
		if err != nil {
			return err
		}
	}

	if !nvramMoves {
		return nil
	}
	if err := r.removeFormerNVRAM(query.UUID, formerPath, newPath); err != nil {
		return err
	}
	return r.nvramMoveFile(query.UUID).Remove()
}

// nvramMove has the paths of a rename that has not ended on this host. Once libvirt has renamed the guest, neither its
// definition nor a notice tells the former one.
type nvramMove struct {
	Version int    `json:"version"`
	From    string `json:"from"`
	To      string `json:"to"`
}

func (r *Registry) nvramMoveFile(uuid string) jsondoc.File[nvramMove] {
	return jsondoc.File[nvramMove]{Path: filepath.Join(r.Dir, "renames", uuid+".json"), Version: model.DirRenames.Version}
}

// completeNVRAMMove removes the NVRAM that an interrupted rename has left. It spares a shared file system, where a new guest
// on another host may have that path by now.
func (r *Registry) completeNVRAMMove(uuid string) error {
	file := r.nvramMoveFile(uuid)
	move, found, err := file.Read()
	if err != nil {
		return err
	}
	if !found {
		return nil
	}

	if gueststate.Local(r.Resolver.Root + move.From) {
		if err := r.removeFormerNVRAM(uuid, move.From, move.To); err != nil {
			return err
		}
	}
	return file.Remove()
}

// removeFormerNVRAM removes the NVRAM that a renamed guest has left, unless it is in use or the only copy. Either is
// possible if the guest was renamed with 'virsh domrename', which changes no path and moves no file.
func (r *Registry) removeFormerNVRAM(uuid, formerPath, newPath string) error {
	defined, err := r.Defined()
	if err != nil {
		return err
	}
	if r.isPathUsed(formerPath, defined) {
		return nil
	}
	if err := r.moveKeptCopies(uuid, formerPath, newPath); err != nil {
		return err
	}

	_, err = os.Stat(r.Resolver.Root + newPath)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return fmt.Errorf("cannot move its NVRAM: %w", err)
	}
	return gueststate.Replace(r.Resolver.Root+formerPath, gueststate.Item{}, labelOutdated)
}

// isPathUsed reports whether any guest may keep state or data at a path. Unlike gueststate.OtherUser, it includes the
// default path that libvirt may choose for NVRAM.
func (r *Registry) isPathUsed(path string, defined []*domain.Domain) bool {
	for _, dom := range defined {
		if slices.ContainsFunc(gueststate.Locations(dom, r.Resolver), func(l gueststate.Location) bool { return l.Path == path }) {
			return true
		}
	}
	return gueststate.OtherUser(path, "", defined, r.Resolver) != ""
}

// nvramPaths returns the paths of a guest's NVRAM before and after a rename, whichever of them its definition has. They
// are equal if the file is not named after the guest, and empty if there is no NVRAM.
func nvramPaths(local localCopy, from, to string) (formerPath, newPath string) {
	for _, location := range local.state {
		if location.Name == gueststate.NVRAM {
			formerPath = domainedit.RenamedNVRAM(location.Path, to, from)
			newPath = domainedit.RenamedNVRAM(location.Path, from, to)
		}
	}
	return formerPath, newPath
}

// moveKeptCopies lets the NVRAM that was set aside follow a renamed guest, so that it is deleted with that guest, and
// not with a new one of the former name.
func (r *Registry) moveKeptCopies(uuid, from, to string) error {
	defined, err := r.Defined()
	if err != nil {
		return err
	}
	if from == to || gueststate.OtherUser(from, uuid, defined, r.Resolver) != "" {
		return nil
	}

	if err := gueststate.MoveReplaced(r.Resolver.Root+from, r.Resolver.Root+to); err != nil {
		return fmt.Errorf("cannot move the replaced copies of %s: %w", from, err)
	}
	return nil
}

// checkRenamable refuses a guest that is in use here, and a new name or NVRAM path that belongs to another guest.
func (r *Registry) checkRenamable(dom *domain.Domain, to, newPath string, defined []*domain.Domain) error {
	saved, _, err := r.imageOf(dom, nil)
	if err != nil {
		return err
	}
	if saved || r.liveness(dom.UUID) != running.Gone {
		return inUse("it is running or saved on %s; shut it down", r.engine.Host)
	}
	if _, err := r.files.readFile(to); err == nil {
		return inUse("another guest is named %s on %s; rename or delete that one", to, r.engine.Host)
	}

	pathStays := newPath == "" || newPath == domainedit.RenamedNVRAM(newPath, to, dom.Name)
	if pathStays {
		return nil
	}
	if other := gueststate.OtherUser(newPath, dom.UUID, defined, r.Resolver); other != "" {
		return inUse("guest %s uses %s on %s; choose another name", other, newPath, r.engine.Host)
	}
	return nil
}

// renameDefinition copies the NVRAM if it moves, points the definition at the copy, and then changes the name.
func (r *Registry) renameDefinition(ctx context.Context, turn *definition.Turn, local localCopy, to string, nvramMoves bool) error {
	for _, location := range local.state {
		newPath := domainedit.RenamedNVRAM(location.Path, local.domain.Name, to)
		if location.Name != gueststate.NVRAM || newPath == location.Path {
			continue
		}

		if nvramMoves {
			if err := r.copyNVRAM(location.Path, newPath); err != nil {
				return fmt.Errorf("cannot move its NVRAM: %w", err)
			}
		}
		if err := r.defineWithNewPath(ctx, turn, local.domain.Name, to); err != nil {
			return err
		}
	}
	return turn.Rename(ctx, to)
}

// copyNVRAM copies NVRAM, if it exists. Different content at the destination is set aside.
func (r *Registry) copyNVRAM(from, to string) error {
	item, err := gueststate.Capture(r.Resolver.Root + from)
	if err != nil {
		return err
	}
	if !item.Exists() {
		return nil
	}
	return gueststate.Restore(r.Resolver.Root+to, item, labelDiverged)
}

// defineWithNewPath gives a guest the NVRAM path that belongs to its new name. It keeps the former name, because libvirt
// cannot rename a guest by defining it.
func (r *Registry) defineWithNewPath(ctx context.Context, turn *definition.Turn, from, to string) error {
	_, err := turn.Rewrite(ctx, from, func(present []byte) ([]byte, error) {
		renamed, err := domainedit.Renamed(present, to)
		if err != nil {
			return nil, err
		}
		withFormerName, err := domainedit.WithChains(renamed, from, nil)
		if err != nil {
			return nil, err
		}
		return r.Finish(ctx, withFormerName)
	})
	return err
}
