package set

import (
	"slices"
	"strings"

	"virtlvm/internal/api"
	"virtlvm/internal/libvirt/domain/domainedit"
)

// request is the arguments of the command. Its methods classify them by the table of settings.
type request api.GuestSetArgs

func (r request) settings() []domainedit.Setting { return domainedit.Requested(api.GuestSetArgs(r)) }

func (r request) isEmpty() bool { return len(r.settings()) == 0 }

func (r request) changes(store domainedit.Store) bool {
	return slices.ContainsFunc(r.settings(), func(s domainedit.Setting) bool { return s.Store == store })
}

// changesOnlyLimits also holds for the other options of the interface that gets a limit.
func (r request) changesOnlyLimits() bool {
	if strings.Contains(r.Network, "limit=") {
		r.Network = ""
		r.Interface = ""
	}
	return !slices.ContainsFunc(r.settings(), func(s domainedit.Setting) bool { return !s.IsLimit })
}

func (r request) dependsOnHosts() bool {
	if !r.HasCPUWeight() { // every host has the default one
		r.CPUWeight = nil
	}
	return slices.ContainsFunc(r.settings(), func(s domainedit.Setting) bool { return s.DependsOnHosts })
}

func (r request) conflictsWithSavedImage() bool {
	return slices.ContainsFunc(r.settings(), func(s domainedit.Setting) bool { return s.ConflictsWithSavedMemory })
}
