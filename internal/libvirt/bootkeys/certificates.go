// Package bootkeys adds Microsoft's Secure Boot certificates of 2023 to the UEFI variables of a guest. The program virt-fw-vars
// reads and writes the variables, and its package supplies the certificates.
package bootkeys

import (
	"bytes"
	"slices"
)

// succession is a certificate of 2011 and the one that replaces it, by their common names.
type succession struct{ variable, former, current string }

// A guest gets only the successors of what it trusts already, so one with keys of its own stays as it is.
var successions = []succession{
	{"KEK", "Microsoft Corporation KEK CA 2011", "Microsoft Corporation KEK 2K CA 2023"},
	{"db", "Microsoft Windows Production PCA 2011", "Windows UEFI CA 2023"},
	{"db", "Microsoft Corporation UEFI CA 2011", "Microsoft UEFI CA 2023"},
}

// isDue reports whether some bytes have the former certificate without the current one. A certificate contains its name as text.
func (s succession) isDue(data []byte) bool {
	return bytes.Contains(data, []byte(s.former)) && !bytes.Contains(data, []byte(s.current))
}

// Outdated searches a variable store for a certificate of 2011 that lacks its successor. It runs no program, and so suits many
// guests, but it also finds the deleted variables that the firmware has not yet overwritten.
func Outdated(store []byte) bool {
	return slices.ContainsFunc(successions, func(s succession) bool { return s.isDue(store) })
}

// HasMicrosoftKeys searches a variable store for any of the certificates, in the same way as Outdated.
func HasMicrosoftKeys(store []byte) bool {
	return slices.ContainsFunc(successions, func(s succession) bool {
		return bytes.Contains(store, []byte(s.former)) || bytes.Contains(store, []byte(s.current))
	})
}
