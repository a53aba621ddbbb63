package guestsync

import (
	"fmt"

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
	return api.NewError(api.KindUnknown, fmt.Sprintf(format, args...))
}

func inUse(format string, args ...any) error {
	return api.NewError(api.KindInUse, fmt.Sprintf(format, args...))
}

// checkUUID validates a UUID from another host, because it becomes part of file names.
func checkUUID(s string) error {
	if parsed, err := uuid.Parse(s); err != nil || parsed.String() != s {
		return api.NewError(api.KindBadRequest, fmt.Sprintf("invalid guest UUID %q", s))
	}
	return nil
}
