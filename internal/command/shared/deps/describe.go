package deps

import (
	"virtlvm/internal/command"
	"virtlvm/internal/command/shared/guestdiff"
)

// DescribeNewGuest is guestdiff.NewGuest.
//
//go:fix inline
func DescribeNewGuest(d *command.Description, name string, definition []byte) error {
	return guestdiff.NewGuest(d, name, definition)
}

// DescribeReplacement is guestdiff.Replacement.
//
//go:fix inline
func DescribeReplacement(d *command.Description, guest command.Object, present, earlier []byte) error {
	return guestdiff.Replacement(d, guest, present, earlier)
}
