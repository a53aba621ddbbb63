package gueststate

import (
	"archive/tar"
	"os/user"
	"slices"
	"strconv"
)

// Owner identifies a file's owner across hosts. A numeric ID applies only if it has no name.
type Owner struct {
	User  string `json:"user"`
	Group string `json:"group"`
	UID   int    `json:"uid"`
	GID   int    `json:"gid"`
}

func ownerOf(h *tar.Header) Owner { return Owner{h.Uname, h.Gname, h.Uid, h.Gid} }

// synonyms are the names that distributions give to the accounts of QEMU and of swtpm.
var synonyms = [][]string{{"libvirt-qemu", "qemu"}, {"tss", "swtpm"}}

// lookUp finds an account by its name, or else by a synonym.
func lookUp[T any](name string, find func(string) (T, error)) (T, error) {
	account, missing := find(name)
	for _, names := range synonyms {
		if missing == nil || !slices.Contains(names, name) {
			continue
		}
		for _, synonym := range names {
			if account, err := find(synonym); err == nil {
				return account, nil
			}
		}
	}
	return account, missing
}

// Lookup returns the owner with the IDs that it has on this host.
func (o Owner) Lookup() (Owner, error) {
	if o.User != "" {
		u, err := lookUp(o.User, user.Lookup)
		if err != nil {
			return o, err
		}
		if o.UID, err = strconv.Atoi(u.Uid); err != nil {
			return o, err
		}
	}
	if o.Group == "" {
		return o, nil
	}
	g, err := lookUp(o.Group, user.LookupGroup)
	if err == nil {
		o.GID, err = strconv.Atoi(g.Gid)
	}
	return o, err
}
