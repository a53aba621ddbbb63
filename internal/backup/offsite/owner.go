package offsite

import (
	"cmp"
	"context"
	"fmt"
	"path"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"virtlvm/internal/api"
	"virtlvm/internal/backup/backupdir"
	"virtlvm/internal/backup/rclone"
)

var (
	numberedChain = regexp.MustCompile(`^[^.]+\.[^.]+\.(\d+)(?:\.([0-9a-f]{16}))?$`)
	claimName     = regexp.MustCompile(`^owner\.(\d+)\.([0-9a-f]{16})$`)
)

// ownership tells which cluster may extend and remove a chain. It is zero for a chain of release 0.3.0. It follows from names
// alone, so no damage to a file changes it.
type ownership struct {
	Owner  string
	writer string // the cluster that has begun the chain
	number int    // counts the chains of the guest
	claims int    // counts the changes of the Owner
}

func chainName(prefix string, number int, cluster string) string {
	return strings.TrimSuffix(fmt.Sprintf("%s.%04d.%s", prefix, number, cluster), ".")
}

// numberAndCluster parses the name of a chain or a claim. The number is 0 for any other.
func numberAndCluster(form *regexp.Regexp, name string) (int, string) {
	match := form.FindStringSubmatch(name)
	if match == nil {
		return 0, ""
	}
	number, err := strconv.ParseInt(match[1], 10, 32)
	if err != nil {
		return 0, ""
	}
	return int(number), match[2]
}

func ownershipOf(c Chain) (o ownership) {
	o.number, o.writer = numberAndCluster(numberedChain, path.Base(c.Dir))
	o.Owner = o.writer
	for _, name := range c.names() {
		if number, cluster := numberAndCluster(claimName, name); number > o.claims {
			o.claims = number
			o.Owner = cluster
		}
	}
	return o
}

// turn orders the chains of one owner. A chain that was taken over, as from a drill, shares the turn of the owner's previous
// one, which may have grown since.
func (g Guest) turn(c Chain) int {
	previous := 0
	for _, other := range g.Chains {
		if other.writer == c.Owner && other.number <= c.number {
			previous = max(previous, other.number)
		}
	}
	return cmp.Or(previous, c.number)
}

// ownedBy returns the guest with only the chains of a cluster.
func (g Guest) ownedBy(cluster string) Guest {
	g.Chains = slices.DeleteFunc(slices.Clone(g.Chains), func(c Chain) bool { return c.Owner != cluster })
	return g
}

// foreign returns the chains with backups that do not belong to a cluster.
func (g Guest) foreign(cluster string) []Chain {
	return slices.DeleteFunc(slices.Clone(g.Chains), func(c Chain) bool { return c.Owner == cluster || len(c.IDs) == 0 })
}

// WarnRivals warns if another cluster than that of a selected backup has also uploaded the guest, as after a drill.
func (g Guest) WarnRivals(ctx context.Context, selected backupdir.Entry) {
	owner := g.Chain(selected).Owner
	g.Chains = slices.DeleteFunc(g.foreign(owner), func(c Chain) bool { return !slices.ContainsFunc(c.names(), c.has) }) // expired
	if other, found := g.Listed().Find(""); found {
		api.Warn(ctx, api.WarnOther, "", "several clusters have uploaded guest %s: backup %s of host %s is used, and another cluster's "+
			"latest is %s", selected.Guest, selected.ID, selected.Host, other.ID)
	}
}

func (r Remote) claim(ctx context.Context, c *Chain, cluster string) error {
	name := fmt.Sprintf("owner.%04d.%s", c.claims+1, cluster)
	f := rclone.File{Path: path.Join(c.Dir, name)}
	if err := r.put(ctx, f.Path, "This chain belongs to cluster "+cluster+"."); err != nil {
		return err
	}
	c.files[name] = []rclone.File{f}
	c.ownership = ownershipOf(*c)
	return nil
}

// TakeOver gives a cluster the present chains of some guests, and returns how many it did not own.
func (r Remote) TakeOver(ctx context.Context, cluster string, uuids []string) (taken int, _ error) {
	guests, err := r.Guests(ctx)
	if err != nil {
		return 0, err
	}
	for _, g := range guests {
		for _, c := range g.Chains {
			if c.Owner == cluster || !slices.Contains(uuids, g.UUID) {
				continue
			}
			if err := r.claim(ctx, &c, cluster); err != nil {
				return taken, err
			}
			taken++
		}
	}
	return taken, nil
}

// adopt claims the chains without an owner, up to the last that has a backup of this cluster.
func (u *Upload) adopt(ctx context.Context) error {
	if u.Cluster == "" {
		return nil
	}
	ours := u.Copied
	if !u.Recovered {
		ours = slices.Concat(ours, u.local)
	}
	end := 0
	for i, c := range u.guest.Chains {
		if c.Owner == "" && slices.ContainsFunc(ours, c.mentions) {
			end = i + 1
		}
	}
	for i, c := range u.guest.Chains[:end] {
		if c.Owner != "" || u.Recovered && !slices.ContainsFunc(ours, c.mentions) {
			continue
		}
		if err := u.To.claim(ctx, &u.guest.Chains[i], u.Cluster); err != nil {
			return err
		}
	}
	return nil
}
