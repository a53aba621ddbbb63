package setup

import (
	"context"
	"path/filepath"
	"slices"
	"strings"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/san/lvm"
)

// ForgetFlag is the hidden option of `virtlvm setup` through which virtlvmd calls Forget, outside its sandbox.
const ForgetFlag = "forget-keys"

// Forget deletes the keys of a removed host.
func (h *Host) Forget(name string) error {
	if err := api.CheckHostName(name); err != nil {
		return api.Errorf(api.KindBadRequest, "%v", err)
	}
	lock, err := h.lock()
	if err != nil {
		return err
	}
	defer func() { _ = lock.Close() }()
	address, err := h.knownAs(name)
	if err == nil {
		err = h.deleteLines(authorizedKeys, func(line string) bool { return strings.Contains(line, forcedCommand(name)) })
	}
	if err != nil {
		return err
	}
	return h.deleteLines(h.knownHostsFile(), func(line string) bool { return strings.HasPrefix(line, address+" ") })
}

func (h *Host) deleteLines(file string, matches func(line string) bool) error {
	before, err := h.read(file)
	if err != nil {
		return err
	}
	return h.replace(file, before, strings.Join(slices.DeleteFunc(slices.Collect(strings.Lines(before)), matches), ""), 0o600)
}

// removedFrom returns the managed VGs from which `virtlvm host remove` has removed a host.
func (p *planner) removedFrom(name string) []lvm.Layout {
	return slices.DeleteFunc(slices.Clone(p.shared), func(vg lvm.Layout) bool {
		tags, _ := model.Removals(vg.Tags, name)
		return len(tags) == 0 || !p.Config.Scope.Includes(vg.Name)
	})
}

// formerHostID returns the ID that this name had when it was removed, or 0.
func (p *planner) formerHostID() int {
	for _, vg := range p.removedFrom(p.plan.Name) {
		for _, slot := range p.slots[vg.Name] {
			if slot.Name == p.plan.Name {
				return slot.ID
			}
		}
	}
	return 0
}

// planReturn ends the removal of this host. It comes last, because the tags make a repeated setup exchange the keys.
func (p *planner) planReturn(context.Context) error {
	vgs := p.removedFrom(p.plan.Name)
	for _, vg := range vgs {
		argv := []string{"vgchange"}
		tags, _ := model.Removals(vg.Tags, p.plan.Name)
		for _, tag := range tags {
			argv = append(argv, "--deltag", tag)
		}
		p.addCommand("End the removal of "+p.plan.Name+" from "+vg.Name, append(argv, vg.Name)...)
	}
	if len(vgs) == 0 {
		return nil
	}
	p.addCommand("Restart virtlvmd, so that it sees the change", "systemctl", "restart", "virtlvmd")
	files, _ := filepath.Glob(p.path(filepath.Join(p.Config.Paths.Definitions, "*.xml"))) // the pattern is valid
	for i, file := range files {
		files[i] = strings.TrimSuffix(filepath.Base(file), ".xml")
	}
	if len(files) > 0 {
		p.warn("This host was removed, so it has missed deletions and renames. First undefine those of its guests that no longer exist, because their volume names may have been reused: %s.", strings.Join(files, ", "))
	}
	return nil
}
