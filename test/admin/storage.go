package admin

import (
	"cmp"
	"fmt"
	"path"
	"slices"
	"strings"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
)

func storageActions() map[string]action {
	evacuate, borrowLUN, borrowVG := action{1, (*administrator).evacuate}, action{1, (*administrator).borrowLUN}, action{1, (*administrator).borrowVG}
	return map[string]action{
		api.KindVGEvacuate: evacuate, api.KindVolumeRelocate: evacuate,
		api.KindVGExtend: borrowLUN, api.KindVGReduce: borrowLUN, api.KindVolumePVMove: borrowLUN,
		api.KindVGCreate: borrowVG, api.KindVGRemove: borrowVG,
		api.KindVGGrow: {1, func(a *administrator) { a.neutral(api.KindVGGrow, api.VGArgs{VG: pick(a, a.VGs[:])}) }},
		"vg.recover":   {1, (*administrator).recoverIntactVG},
	}
}

// recoverIntactVG checks that a healthy VG gets no repair. The simulated SAN has no labels, so there it gets a Problem.
func (a *administrator) recoverIntactVG() {
	q := api.VGRecoveryRequest{VG: pick(a, a.VGs[:]), AcceptOutdated: a.chance(50)}
	r := request[api.VGRecovery](a, a.anyHost(), api.RouteVGRecovery, q)
	if len(r.Steps) > 0 || r.Intact == (r.Problem != "") {
		violated("vg.recover misjudges an intact VG: %+v", r)
	}
	a.tally.count("vg.recover", true)
}

// evacuate empties a VG that has only the administrator's volumes.
func (a *administrator) evacuate() {
	from := a.VGs[1]
	if len(a.foreign) == 0 && a.chance(75) {
		from = a.VGs[0]
	}
	to := a.otherVG(from + "/")
	ok := a.relocate(api.KindVGEvacuate, api.VGEvacuateArgs{VG: from, ToVG: to}, to)
	if a.tally.count(api.KindVolumeRelocate, ok); ok && slices.ContainsFunc(a.ownVolumes(), func(name string) bool { return path.Dir(name) == from }) {
		violated("vg.evacuate succeeded, but %s has volumes: %v", from, a.ownVolumes())
	}
	if !a.neutral(api.KindVGEvacuate, api.VGEvacuateArgs{VG: from, Reopen: true}) {
		violated("a VG cannot be reopened: %s", from)
	}
}

// borrowLUN adds the spare LUN to a VG, and removes it again.
func (a *administrator) borrowLUN() {
	args := api.VGDeviceArgs{VG: a.VGs[0], Device: a.SpareLUN}
	a.neutral(api.KindVGExtend, args)
	a.tally.count(api.KindVolumePVMove, a.relocate(api.KindVGReduce, args, args.VG))
}

// borrowVG creates a VG on the spare LUN, and removes it again.
func (a *administrator) borrowVG() {
	vg := a.newName("vg")
	if a.neutral(api.KindVGCreate, api.VGDeviceArgs{VG: vg, Device: a.SpareLUN}) && !a.neutral(api.KindVGRemove, api.VGArgs{VG: vg}) {
		violated("an empty VG cannot be removed: %s", vg)
	}
}

// relocate runs a command that replaces volumes with copies in a VG. Even if it fails, it may have replaced some. It cannot
// know the definitions of a host that is down.
func (a *administrator) relocate(kind string, args any, vg string) bool {
	a.recoverHost()
	host, before := a.anyHost(), a.state
	c := a.submitAndObserve(host, kind, args)
	a.Logf("    %s: %s %+v: %s", host, kind, args, cmp.Or(c.Error, c.Outcome))
	if c.Error == "" && c.Finished.IsZero() {
		violated("a command does not end: %s is %s: %s", kind, c.State, c.Why)
	}
	a.tally.count(kind, c.Error == "")
	a.checkRefusal(kind, fmt.Sprint(args), c.Error)
	for _, name := range keys(before.Volumes) {
		plain := strings.TrimSuffix(name, model.InterimSuffix)
		for _, twin := range []string{path.Join(vg, path.Base(plain)), plain, plain + model.InterimSuffix} {
			if a.state.Volumes[twin] == nil {
				continue
			}
			if d := a.spare[name]; d != nil && before.Volumes[twin] == nil {
				a.spare[name], a.spare[twin] = new(*d), d
				a.spare[name].isLeftover = true
				d.top.Volume = twin
			}
			if a.state.Volumes[name] == nil {
				delete(a.kept, name)
				delete(a.spare, name)
			}
		}
	}
	a.check()
	return c.Error == ""
}
