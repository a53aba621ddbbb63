package guestsync

import (
	"context"
	"errors"
	"strings"

	"github.com/google/uuid"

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

func undetermined(format string, args ...any) error {
	return api.Errorf(api.KindUnknown, format, args...)
}

func inUse(format string, args ...any) error { return api.Errorf(api.KindInUse, format, args...) }

// checkUUID validates a UUID from another host, because it becomes part of file names.
func checkUUID(s string) error {
	if parsed, err := uuid.Parse(s); err != nil || parsed.String() != s {
		return api.Errorf(api.KindBadRequest, "invalid guest UUID %q", s)
	}
	return nil
}

func (r *Registry) logFailure(uuid string, err error) {
	if err != nil && !errors.Is(err, context.Canceled) {
		r.engine.Log.Warn("cannot update the record of a guest; will retry", "guest", uuid, "err", err)
	}
}

func (r *Registry) conflictError(name string, g *registration.Guest) error {
	var files []string
	for _, c := range g.Conflicts {
		files = append(files, r.copyPath(name, c))
	}
	return api.Errorf(api.KindInUse,
		"the definition of %s has conflicting edits from %s; compare %s with 'virsh dumpxml --inactive', then run 'virtlvm guest resolve %s --keep HOST' or '--keep %s'",
		name, strings.Join(g.ConflictHosts(), " and "), strings.Join(files, " and "), name, api.KeepStored)
}
