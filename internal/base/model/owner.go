package model

import (
	"slices"
	"strconv"
	"strings"
)

// HasTagOf reports whether the volume carries a tag that begins with prefix, and what
// follows it.
func (v Volume) HasTagOf(prefix string) (rest string, found bool) {
	for _, t := range v.Tags {
		if rest, found = strings.CutPrefix(t, prefix); found {
			return rest, true
		}
	}
	return "", false
}

// ownerCommand is the prefix of owners that are long-running commands.
const ownerCommand = "command "

// CommandOwner is the owner of the holds of a long-running command. guest is the uuid of
// the guest whose disk it moves, and which may have the same volumes; "" if there is none.
func CommandOwner(key, guest string) string {
	if guest != "" {
		return ownerCommand + key + " for " + guest
	}
	return ownerCommand + key
}

// CommandOf parses the result of CommandOwner; ok is false for another owner.
func CommandOf(owner string) (key, guest string, ok bool) {
	rest, ok := strings.CutPrefix(owner, ownerCommand)
	key, guest, _ = strings.Cut(rest, " for ")
	return key, guest, ok
}

// OwnerRetained owns an unused exclusive lock that is kept for a quick restart or after a transfer. It yields to
// any local user, and to another host while the volume is closed. It is never reacquired once lost.
const OwnerRetained = "retained"

// IsGuest reports whether the owner of a hold is a guest, by its uuid.
func IsGuest(owner string) bool {
	_, _, command := CommandOf(owner)
	return owner != OwnerOperator && owner != OwnerRetained && !command && !IsProcess(owner)
}

// Together reports whether two owners may both write a volume: a guest, and the command
// that moves its disk. The registry holds only records, whose writers merge their sections.
func Together(a, b string) bool {
	if IsRegistry(a) || IsRegistry(b) {
		return true
	}
	_, forA, isA := CommandOf(a)
	_, forB, isB := CommandOf(b)
	return isA && forA != "" && forA == b || isB && forB != "" && forB == a
}

const registryKey = "registry."

// RegistryKey returns the command key under which the daemon itself holds the record of a guest that is not running.
// It has no sequence number, so it is not the key of any journalled command.
func RegistryKey(uuid string) string { return registryKey + strings.ReplaceAll(uuid, "-", "") }

// IsRegistry reports whether an owner has a RegistryKey.
func IsRegistry(owner string) bool {
	key, _, ok := CommandOf(owner)
	return ok && strings.HasPrefix(key, registryKey) && !strings.Contains(key, "-")
}

// IncompleteByOther reports whether a command other than the one with the key has tagged the volume as incomplete.
func (v Volume) IncompleteByOther(key string) bool {
	return slices.ContainsFunc(v.Tags, func(tag string) bool {
		return strings.HasPrefix(tag, TagIncomplete) && tag != TagIncomplete+key
	})
}

// ScratchPrefix begins the name of a volume with TagScratch.
const ScratchPrefix = "virtlvm-scratch-"

// RestoringRate returns the value of TagRestoringRate, or 0.
func (v Volume) RestoringRate() int64 {
	text, _ := v.HasTagOf(TagRestoringRate)
	rate, _ := strconv.ParseInt(text, 10, 31) //nolint:errcheck // without the tag, there is no limit
	return rate
}
