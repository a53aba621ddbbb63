package guestsync

import (
	"github.com/google/uuid"

	"virtlvm/internal/api"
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
