package admin

import (
	"cmp"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"virtlvm/internal/api"
)

// isCommand reports whether an action is a command type.
func isCommand(action string) bool {
	isTyped := strings.HasPrefix(action, "virsh.") || strings.HasPrefix(action, "many.")
	return !isTyped && !slices.Contains([]string{"write", "host.fail", "host.recover", "host.reinstall"}, action)
}

// intercepted is the panic that ends an action before it submits its own command.
type intercepted struct{ args any }

// submit is Driver.Submit, unless the command is wanted for a hostile round, or its refusal for its remedies.
func (a *administrator) submit(host, kind string, args any) api.Command {
	if kind == a.wanted {
		panic(intercepted{args})
	}
	c := a.driver.Submit(host, kind, args)
	if a.seeksRefusal && len(commandsIn(c.Error)) > 0 {
		panic(refused{Request{Host: host, Kind: kind, Args: args}, c.Error})
	}
	return c
}

// request lets an action prepare its command for a guest, and returns that command, if it gets that far.
func (d day) request(kind string, g *guest) (requests []Request) {
	kind = cmp.Or(map[string]string{api.KindVolumeRelocate: api.KindVGEvacuate, api.KindVolumePVMove: api.KindVGReduce}[kind], kind) // their parents
	defer func() {
		d.wanted = ""
		switch p := recover().(type) {
		case nil:
		case intercepted:
			requests = []Request{{d.anyHost(), kind, d.vary(p.args, g), g}}
			if concernsNoGuest(kind) {
				requests[0].guest = nil
			}
			for _, name := range volumeName.FindAllString(fmt.Sprint(requests[0].Args), -1) {
				delete(d.spare, name) // two commands could give it to two guests
			}
			d.drained = d.drained || kind == api.KindHostDrain || kind == api.KindHostEvacuate
		case violation: // a preparation was refused, such as a new volume in an evacuated VG
			if errors.Is(p.error, errData) {
				panic(p)
			}
		default:
			panic(p)
		}
	}()
	d.latest, d.wanted = g, kind
	switch kind {
	case api.KindGuestStart:
		d.stop(g)
	case api.KindHostRestore:
		d.drained = true
		d.neutral(api.KindHostDrain, api.DrainArgs{Host: g.home})
	case api.KindVolumeFlatten:
		if !g.registered { // otherwise, only one host knows the overlay that virsh adds
			d.register(g)
		}
	case api.KindVolumeDelete:
		d.rawVolume()
	}
	actions()[kind].run(d.administrator)
	return nil
}

func concernsNoGuest(kind string) bool {
	prefixes := []string{"vg.", "host.", "cluster.", "backup.policy", api.KindVolumeDelete, api.KindVolumePrune}
	return slices.ContainsFunc(prefixes, func(prefix string) bool { return strings.HasPrefix(kind, prefix) })
}

// vary adds the options that the model of an ordinary day cannot follow.
func (d day) vary(args any, g *guest) any {
	switch a := args.(type) {
	case api.AttachArgs:
		if a.Config = !a.Live || d.chance(60); g.medium != "" && d.chance(30) {
			a.Volume, a.Target, a.Format = d.rawVolume().top.Volume, mediumTarget, "raw"
		}
		return a
	case api.DetachArgs:
		if a.Config = !a.Live || d.chance(60); g.medium != "" && d.chance(30) {
			a.Disk = mediumTarget
		}
		return a
	case api.BackupRestoreArgs:
		a.Start = d.chance(40)
		return a
	case api.GuestMoveArgs:
		if a.ToVG != "" && g.restarts && d.chance(15) {
			a.ToHost, a.Disks = d.otherHost(g.home), []string{"vda"}
		}
		return a
	}
	return args
}

// withTwin sometimes adds a command that competes for the name of a new guest, on another host and in another VG.
func (d day) withTwin(requests []Request) []Request {
	for _, r := range requests {
		var name string
		switch a := r.Args.(type) {
		case api.GuestCreateArgs:
			name = a.Name
		case api.CloneArgs:
			name = a.Name
		case api.GuestRenameArgs:
			name = a.Name
		case api.BackupRestoreArgs:
			name = a.Name
		}
		if name == "" || d.chance(50) {
			continue
		}
		for _, twin := range d.request(api.KindGuestCreate, r.guest) {
			args := twin.Args.(api.GuestCreateArgs)
			args.Name, args.VG = name, d.VGs[1]
			return append(requests, Request{d.otherHost(r.Host), twin.Kind, args, nil})
		}
	}
	return requests
}

// affects reports whether a request on a guest, or on the whole cluster, has a property.
func affects(requests []Request, g *guest, has func(Request) bool) bool {
	return slices.ContainsFunc(requests, func(r Request) bool { return cmp.Or(r.guest, g) == g && has(r) })
}

// stops reports whether a guest may stay down after a command.
func stops(r Request) bool {
	kinds := []string{api.KindGuestStop, api.KindSnapshotRollback, api.KindClusterShutdown, api.KindHADisable, api.KindGuestUnregister}
	return slices.Contains(kinds, r.Kind)
}

// destroys reports whether a stopped guest may be unusable after an interrupted command, as its administrator asked.
func destroys(r Request) bool {
	a, _ := r.Args.(api.CopyArgs)
	return a.Overwrite || r.Kind == api.KindVolumeErase || r.Kind == api.KindGuestDelete
}

// rewrites reports whether a command may change the data of a stopped guest.
func rewrites(r Request) bool {
	kinds := []string{api.KindSnapshotRevert, api.KindSnapshotRollback, api.KindBackupRestore, api.KindBackupUndo}
	return destroys(r) || slices.Contains(kinds, r.Kind)
}

var volumeName = regexp.MustCompile(`\w+/` + Prefix + `-[\w-]+`)

func shareVolume(a, b Request) bool {
	return slices.ContainsFunc(volumeName.FindAllString(fmt.Sprint(a.Args), -1), func(name string) bool { return strings.Contains(fmt.Sprint(b.Args), name) })
}
