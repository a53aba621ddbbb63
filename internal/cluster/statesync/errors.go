package statesync

import (
	"context"
	"errors"
	"uuid"

	"virtlvm/internal/api"
)

// undetermined returns an error that leaves the outcome open, so that a command tries again.
func undetermined(format string, args ...any) error {
	return api.Errorf(api.KindUnknown, format, args...)
}

// inUse returns a refusal.
func inUse(format string, args ...any) error { return api.Errorf(api.KindInUse, format, args...) }

// CheckUUID validates a UUID from another host, because it becomes part of file names.
func CheckUUID(s string) error {
	if parsed, err := uuid.Parse(s); err != nil || parsed.String() != s {
		return api.Errorf(api.KindBadRequest, "invalid guest UUID %q", s)
	}
	return nil
}

// logFailure logs an error after which the next start, or the next scan, tries again.
func (s *States) logFailure(uuid string, err error) {
	if err != nil && !errors.Is(err, context.Canceled) {
		s.engine.Log.Warn("cannot update the record of a guest; will retry", "guest", uuid, "err", err)
	}
}
