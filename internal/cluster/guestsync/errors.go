package guestsync

import (
	"context"
	"errors"
	"strings"

	"virtlvm/internal/api"
	"virtlvm/internal/cluster/record/registration"
)

// Prefixes of the health topics, which end with the guest's UUID or the VG.
const (
	topicGuest  = "registered guest "
	topicFormer = "unregistered guest "
	topicNotice = "notice for guest "
	topicScan   = "records of "
)

// undetermined returns an error that leaves the outcome open, so that a command tries again.
func undetermined(format string, args ...any) error {
	return api.Errorf(api.KindUnknown, format, args...)
}

// inUse returns a refusal. record.Locked is true for it.
func inUse(format string, args ...any) error { return api.Errorf(api.KindInUse, format, args...) }

func notRegistered() error { return api.NewError(api.KindNotFound, "the guest is not registered") }

// logFailure logs an error after which reconciliation, or the next scan, tries again.
func (r *Registry) logFailure(uuid string, err error) {
	if err != nil && !errors.Is(err, context.Canceled) {
		r.engine.Log.Warn("cannot update the record of a guest; will retry", "guest", uuid, "err", err)
	}
}

// conflictError tells an administrator how to resolve the conflicting edits of a guest.
func (r *Registry) conflictError(name string, guest *registration.Guest) error {
	var paths []string
	for _, conflict := range guest.Conflicts {
		paths = append(paths, r.copyPath(name, conflict))
	}
	return api.Errorf(api.KindInUse,
		"the definition of %s has conflicting edits from %s; compare %s with 'virsh dumpxml --inactive', then run %s or '--keep %s'",
		name, strings.Join(guest.ConflictHosts(), " and "), strings.Join(paths, " and "),
		api.Advise("virtlvm guest resolve %s --keep HOST", name), api.KeepStored)
}
