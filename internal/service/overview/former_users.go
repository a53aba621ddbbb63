package overview

import (
	"context"
	"fmt"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/base/tolerate"
	"virtlvm/internal/cluster/profile"
)

// formerUsers has the guests that removed hosts have last reported, by the names of their volumes.
type formerUsers map[string][]profile.User

func (c *Cluster) formerUsers(ctx context.Context) formerUsers {
	all, err := profile.In(c.StateDir).Users()
	tolerate.Log(ctx, "read the definitions of the other hosts", err) // the tags of a volume still name its owner
	former := formerUsers{}
	for volume, users := range all {
		for _, u := range users {
			if c.Engine.Removed(u.Host) && !c.Registry.Registered(u.UUID) {
				former[volume] = append(former[volume], u)
			}
		}
	}
	return former
}

// describe says what an unattached volume is, and whose. It can be all that is left of a guest whose definition has vanished.
func (f formerUsers) describe(v api.Volume) (what, guest string) {
	const unattached = "unattached volume"
	if v.Guest != "" { // that guest exists
		return unattached, v.Guest
	}

	owner := v.Disk.Owner
	hasOwner := owner != "" && owner != model.DiskIndependent && owner != model.DiskUnknown
	for _, u := range f[v.Name] {
		if !hasOwner || owner == u.UUID { // otherwise the name has been used again
			return fmt.Sprintf("disk of guest %s, which only the removed host %s defined", u.Name, u.Host), u.Name
		}
	}
	if hasOwner {
		return fmt.Sprintf("disk of guest %s, which no host defines", owner), ""
	}
	return unattached, ""
}
