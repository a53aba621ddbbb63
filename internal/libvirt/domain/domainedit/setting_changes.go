package domainedit

import (
	"slices"
	"strconv"

	"virtlvm/internal/api"
)

// Change is a line of a plan. An empty value means none.
type Change struct{ Property, From, To string }

// Changes lists for a plan how the settings of two definitions differ.
func Changes(from, to api.GuestSettings) []Change { return changesUpTo(sectionNetwork, from, to) }

// InitialSettings lists for a plan the hardware and the tags of a new guest.
func InitialSettings(settings api.GuestSettings) []Change {
	return changesUpTo(sectionPlatform, api.GuestSettings{}, settings)
}

func changesUpTo(last section, from, to api.GuestSettings) (all []Change) {
	for current := range last + 1 {
		for _, setting := range settingTable {
			if setting.section == current {
				all = append(all, setting.changes(from, to)...)
			}
		}
	}
	return slices.DeleteFunc(all, func(c Change) bool { return c.From == c.To })
}

func (s Setting) changes(from, to api.GuestSettings) []Change {
	if s.inPlan != nil {
		return s.inPlan(s.Name, from, to)
	}
	if s.read == nil {
		return nil
	}
	return []Change{{s.Name, s.read(from), s.read(to)}}
}

func maxCPUChanges(name string, from, to api.GuestSettings) []Change {
	if from.MaxCPUs == 0 && to.MaxCPUs == 0 {
		return nil
	}
	return []Change{{name, unlessZero(from.Limits().CPUs, strconv.Itoa), strconv.Itoa(to.Limits().CPUs)}}
}

func maxMemoryChanges(name string, from, to api.GuestSettings) []Change {
	if from.MaxMemory == 0 && to.MaxMemory == 0 {
		return nil
	}
	return []Change{{name, unlessZero(from.Limits().Memory, api.FormatSize), api.FormatSize(to.Limits().Memory)}}
}

func interfaceChanges(name string, from, to api.GuestSettings) (all []Change) {
	for _, was := range from.Interfaces {
		all = append(all, Change{name + " " + was.MAC, was.String(), interfaceWith(to.Interfaces, was.MAC)})
	}
	for _, added := range to.Interfaces {
		if interfaceWith(from.Interfaces, added.MAC) == "" {
			all = append(all, Change{name + " " + added.MAC, "", added.String()})
		}
	}
	return all
}

func interfaceWith(all []api.GuestInterface, mac string) string {
	i := slices.IndexFunc(all, func(i api.GuestInterface) bool { return i.MAC == mac })
	if i < 0 {
		return ""
	}
	return all[i].String()
}
