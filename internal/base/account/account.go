// Package account looks up the users of this host, without waiting long for a directory service.
package account

import (
	"context"
	"errors"
	"fmt"
	"os/user"
	"strconv"
	"time"
)

// patience bounds a lookup, which the C library offers no way to cancel.
const patience = 5 * time.Second

// ErrUnknown means that this host has no such user.
var ErrUnknown = errors.New("no such user")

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

func find(ctx context.Context, lookup func(string) (*user.User, error), key string) (Account, error) {
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	var found Account
	done := make(chan error, 1)
	go func() {
		u, err := lookup(key)
		if err == nil {
			found, err = describe(u)
		}
		done <- err
	}()

	select {
	case <-ctx.Done():
		return Account{}, fmt.Errorf("cannot look up the user %s: the directory service does not respond", key)
	case err := <-done:
		if errors.As(err, new(user.UnknownUserError)) || errors.As(err, new(user.UnknownUserIdError)) {
			return Account{}, ErrUnknown
		}
		if err != nil {
			return Account{}, fmt.Errorf("cannot look up the user %s: %w", key, err)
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
