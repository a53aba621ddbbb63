package config

import (
	"errors"
	"maps"
	"slices"

	"virtlvm/internal/api"
)

// vgSection is the parent of the per-VG sections.
const vgSection = "vg"

// NamedVGs lists every volume group that any key or section names, sorted.
func (c *Config) NamedVGs() []string {
	names := slices.Concat(c.Scope.VolumeGroups, c.Scope.Exclude, c.Volumes.ZeroOnDelete, slices.Collect(maps.Keys(c.VGs)))
	slices.Sort(names)
	return slices.DeleteFunc(slices.Compact(names), func(name string) bool { return name == allVGs })
}

// volumeGroups reads the sections [vg.NAME].
func (p *parser) volumeGroups(value any) {
	table, ok := value.(map[string]any)
	if !ok {
		p.report(vgSection, "vg must contain sections; write [vg.NAME] on a separate line")
		return
	}
	for _, name := range slices.Sorted(maps.Keys(table)) {
		at := vgSection + "." + name
		if err := vgName(name); err != nil {
			p.report(at, "%s: %v", at, err)
			continue
		}
		section, ok := table[name].(map[string]any)
		if !ok {
			p.report(at, "%s must be a section; write [%s] on a separate line", at, at)
			continue
		}
		p.volumeGroup(name, section)
	}
}

func (p *parser) volumeGroup(name string, section map[string]any) {
	var vg VG
	for _, key := range slices.Sorted(maps.Keys(section)) {
		at := vgSection + "." + name + "." + key
		var err error
		switch value := section[key]; key {
		case "unsafe_claims":
			on, ok := value.(bool)
			if !ok {
				err = errors.New("must be true or false, without quotes")
			}
			vg.UnsafeClaims = on
		case "members":
			var c Config
			err = list(func(*Config) *[]string { return &vg.Members }, api.CheckHostName).set(&c, value)
			slices.Sort(vg.Members)
		default:
			p.report(at, "unknown key %q in [%s.%s]; known keys: unsafe_claims, members", key, vgSection, name)
			continue
		}
		if element, ok := errors.AsType[*elementError](err); ok {
			p.report(at+element.at, "%s: %v", at, element.err)
		} else if err != nil {
			p.report(at, "%s: %v", at, err)
		}
	}
	p.cfg.VGs[name] = vg
}

// claimConflicts finds volume groups whose volumes could not be claimed.
func (p *parser) claimConflicts() {
	for _, name := range slices.Sorted(maps.Keys(p.cfg.VGs)) {
		vg, at := p.cfg.VGs[name], vgSection+"."+name
		switch {
		case !vg.UnsafeClaims:
		case len(vg.Members) < 2:
			p.report(at+".unsafe_claims", "%s: members must list all hosts that can access %s, including this one (%d listed)", at, name, len(vg.Members))
		case !p.cfg.Scope.Includes(name):
			p.report(at+".unsafe_claims", "%s: %s has unsafe_claims but is outside [scope]; correct one of the two", at, name)
		}
	}
}
