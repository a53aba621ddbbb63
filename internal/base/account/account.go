// Package account looks up the users and groups of this host, without waiting long for a directory service.
package account

import (
	"context"
	"errors"
	"fmt"
	"os/user"
	"strconv"
	"time"
)

// Patience bounds a lookup, which the C library offers no way to cancel.
const Patience = 5 * time.Second

// ErrUnknown means that this host has no such user or group.
var ErrUnknown = errors.New("no such user or group")

// Account is a user as the kernel sees it.
type Account struct {
	Name   string
	UID    uint32
	Groups []uint32 // including the primary one
}

// ByName finds the user with a name.
func ByName(ctx context.Context, name string) (Account, error) { return find(ctx, user.Lookup, name) }

// ByUID finds the user with a number.
func ByUID(ctx context.Context, uid uint32) (Account, error) {
	return find(ctx, user.LookupId, strconv.FormatUint(uint64(uid), 10))
}

// GroupID finds the number of the group with a name.
func GroupID(ctx context.Context, name string) (uint32, error) {
	return await(ctx, "the group "+name, func() (uint32, error) {
		group, err := user.LookupGroup(name)
		if err != nil {
			return 0, err
		}
		gid, err := strconv.ParseUint(group.Gid, 10, 32)
		return uint32(gid), err
	})
}

func find(ctx context.Context, lookup func(string) (*user.User, error), key string) (Account, error) {
	return await(ctx, "the user "+key, func() (Account, error) {
		u, err := lookup(key)
		if err != nil {
			return Account{}, err
		}
		return describe(u)
	})
}

// await runs a lookup within Patience.
func await[T any](ctx context.Context, what string, lookup func() (T, error)) (none T, _ error) {
	ctx, cancel := context.WithTimeout(ctx, Patience)
	defer cancel()
	var found T
	done := make(chan error, 1)
	go func() {
		var err error
		found, err = lookup()
		done <- err
	}()

	select {
	case <-ctx.Done():
		return none, fmt.Errorf("cannot look up %s: the directory service does not respond", what)
	case err := <-done:
		isUnknownUser := errors.As(err, new(user.UnknownUserError)) || errors.As(err, new(user.UnknownUserIdError))
		if isUnknownUser || errors.As(err, new(user.UnknownGroupError)) {
			return none, ErrUnknown
		}
		if err != nil {
			return none, fmt.Errorf("cannot look up %s: %w", what, err)
		}
		return found, nil
	}
}

func describe(u *user.User) (Account, error) {
	uid, err := strconv.ParseUint(u.Uid, 10, 32)
	if err != nil {
		return Account{}, err
	}
	groups, err := u.GroupIds()
	if err != nil {
		return Account{}, err
	}
	a := Account{Name: u.Username, UID: uint32(uid)}
	for _, group := range groups {
		gid, err := strconv.ParseUint(group, 10, 32)
		if err != nil {
			return Account{}, err
		}
		a.Groups = append(a.Groups, uint32(gid))
	}
	return a, nil
}
