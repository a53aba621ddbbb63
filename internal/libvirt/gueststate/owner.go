package gueststate

import (
	"archive/tar"
	"os/user"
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

// Lookup returns the owner with the IDs that it has on this host.
func (o Owner) Lookup() (Owner, error) {
	if o.User != "" {
		u, err := user.Lookup(o.User)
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
	g, err := user.LookupGroup(o.Group)
	if err == nil {
		o.GID, err = strconv.Atoi(g.Gid)
	}
	return o, err
}
