package command

import (
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"

	"virtlvm/internal/base/account"
)

// nobodysID is the user and group of a member without an account. Unlike the user nobody, it owns no files on NFS.
const nobodysID = math.MaxInt32 - 1

// Nameless stands for a member without an account where a name is required. No account can have a colon in its name.
const Nameless = ":"

// Member is a caller other than root.
type Member struct {
	// Name is that of the account on the host that received the request. It is empty if there is none, or that host has not stated it.
	Name string

	isLocal bool // this host received the request, so uid is valid here
	uid     uint32
	groups  []uint32 // of the calling process
}

// UserCause returns the cause of a request from a member. It includes the name, because the user ID can differ on other hosts.
func UserCause(uid uint32, name string) string {
	cause := fmt.Sprintf("operator uid %d", uid)
	if name == "" || strings.ContainsAny(name, "(),") {
		return cause
	}
	return cause + " (" + name + ")"
}

// MemberOf returns the member who submitted the command that is being planned. There is none for root, or for the daemon's own work.
func MemberOf(ctx context.Context) (member Member, isMember bool) {
	c := callerOf(ctx)
	return c.member, c.role == roleMember || c.role == roleNone
}

// WithMember sets the result of MemberOf, unless the caller is root.
func WithMember(ctx context.Context, member Member) context.Context {
	if ByRoot(ctx) {
		return ctx
	}
	return withCaller(ctx, Caller{role: roleMember, member: member})
}

// WithGroups adds the groups of the calling process, which its account need not list, to those of a local member.
func WithGroups(ctx context.Context, groups []uint32) context.Context {
	c := callerOf(ctx)
	c.member.groups = groups
	return withCaller(ctx, c)
}

// Account returns the member's identity on this host. For a request from another host, that is the account with the same name.
// Without one, the result has no name, and only the rights of every user.
func (m Member) Account(ctx context.Context) (account.Account, error) {
	if m.isLocal {
		return m.localAccount(ctx)
	}
	stranger := account.Account{UID: nobodysID, Groups: []uint32{nobodysID}}
	if m.Name == "" {
		return stranger, nil
	}
	found, err := account.ByName(ctx, m.Name)
	isRoot := err == nil && found.UID == 0
	if isRoot || errors.Is(err, account.ErrUnknown) {
		return stranger, nil
	}
	return found, err
}

func (m Member) localAccount(ctx context.Context) (account.Account, error) {
	found, err := account.ByUID(ctx, m.uid)
	if errors.Is(err, account.ErrUnknown) {
		found = account.Account{Name: fmt.Sprint(m.uid), UID: m.uid, Groups: []uint32{nobodysID}}
	} else if err != nil {
		return found, err
	}
	found.Groups = slices.Concat(found.Groups, m.groups)
	return found, nil
}
