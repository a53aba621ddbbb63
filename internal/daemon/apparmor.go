package daemon

import (
	"context"
	"errors"
	"slices"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/command"
	"virtlvm/internal/command/shared/deps"
	"virtlvm/internal/command/shared/managedlv"
	"virtlvm/internal/daemon/server"
	"virtlvm/internal/libvirt/apparmor"
	"virtlvm/internal/libvirt/domain"
)

func (d *Daemon) profiles() apparmor.Profiles {
	paths := d.config.Load().Paths
	return apparmor.Profiles{Root: paths.Root, Runner: d.exec, Resolve: d.platform.newFiles(paths).Resolve}
}

// allowWrites is engine.Deps.AllowWrites.
func (d *Daemon) allowWrites(ctx context.Context, uuid, path string) error {
	profiles := d.profiles()
	if !profiles.Confines(uuid) {
		return nil
	}
	return profiles.Set(ctx, uuid, map[string]apparmor.Access{path: apparmor.Write})
}

// confiningEngine lets a starting guest read the backing images that its definition does not declare (decision 83).
type confiningEngine struct {
	server.Engine
	deps     deps.Deps
	profiles apparmor.Profiles
}

// Hook implements server.Engine. At "start", the profile exists, and the XML has the chains from the image headers.
func (e confiningEngine) Hook(ctx context.Context, call api.HookCall) api.HookVerdict {
	v := e.Engine.Hook(ctx, call)
	if call.Op == api.OpStart && v.Allow && !call.Spooled {
		if err := e.allowBacking(ctx, call.XML); err != nil { // a local rule may still allow it
			e.deps.Log.Warn("AppArmor may deny a backing image; declare its <backingStore> with 'virsh edit'", "guest", call.Guest, "err", err)
		}
	}
	return v
}

// allowBacking allows only what any member of the group could give the guest, because nobody vouches for a header.
func (e confiningEngine) allowBacking(ctx context.Context, doc []byte) (refused error) {
	if uuid, err := domain.UUID(doc); err != nil || !e.profiles.Confines(uuid) {
		return err
	}
	dom, err := domain.Parse(doc)
	if err != nil {
		return err
	}
	held, allowed := e.deps.Engine.HoldsBy(dom.UUID), map[string]apparmor.Access{}
	for _, disk := range dom.Disks {
		for _, s := range disk.Backing {
			if s.Path == "" || e.profiles.Covers(ctx, dom.UUID, s.Path) {
				continue
			}
			if name := e.deps.Local().ImageName(s); slices.ContainsFunc(held, func(h model.Hold) bool { return h.Name == name }) {
				allowed[managedlv.Device(name)] = apparmor.Read
			} else if path, err := e.deps.UserFiles().GuestFile(command.AsDaemon(ctx), s.Path); err == nil {
				allowed[path] = apparmor.Read
			} else {
				refused = err
			}
		}
	}
	return errors.Join(refused, e.profiles.Set(ctx, dom.UUID, allowed))
}
