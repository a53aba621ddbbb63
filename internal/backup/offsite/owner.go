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

	"virtlvm/internal/backup/rclone"
)

// A take-over gives a cluster the chains of another, and an adoption gives it chains without an owner. Neither changes or
// renames a file.
//
// Steps:
//  1. List the chains, and derive the owner of each from the name of its directory and from its claims.
//  2. In each chain to take, write the claim owner.NUMBER.CLUSTER, whose number is one above the highest there.
//
// Commit point: for each chain, the appearance of the claim in the listing. Only its name counts. Of several claims with the
// highest number, the first by name wins.
//
// After a crash: each chain has either its previous owner or the new one, and all backups remain readable. A repeated
// take-over claims the remaining chains, and each upload repeats the adoption.

var (
	// Both forms capture a number and a cluster: ID.HASH.NUMBER.CLUSTER, where the cluster is optional, and owner.NUMBER.CLUSTER.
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

// chainName returns the name of a chain's directory. cluster may be empty.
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

// ownershipOf gives a chain to the cluster with the highest claim, or else to its writer.
func ownershipOf(chain Chain) ownership {
	number, writer := numberAndCluster(numberedChain, path.Base(chain.Dir))
	result := ownership{Owner: writer, writer: writer, number: number}

	for _, name := range chain.names() {
		claim, cluster := numberAndCluster(claimName, name)
		if claim > result.claims {
			result.claims = claim
			result.Owner = cluster
		}
	}
	return result
}

// turn orders the chains of one owner. A chain that was taken over, as from a drill, shares the turn of the owner's previous
// one, which may have grown since.
func (g Guest) turn(chain Chain) int {
	previous := 0
	for _, other := range g.Chains {
		if other.writer == chain.Owner && other.number <= chain.number {
			previous = max(previous, other.number)
		}
	}
	return cmp.Or(previous, chain.number)
}

// ownedBy returns the guest with only the chains of a cluster.
func (g Guest) ownedBy(cluster string) Guest {
	g.Chains = slices.DeleteFunc(slices.Clone(g.Chains), func(chain Chain) bool { return chain.Owner != cluster })
	return g
}

// foreign returns the chains with backups that do not belong to a cluster.
func (g Guest) foreign(cluster string) []Chain {
	var chains []Chain
	for _, chain := range g.Chains {
		if chain.Owner != cluster && len(chain.IDs) > 0 {
			chains = append(chains, chain)
		}
	}
	return chains
}

// claim makes a cluster the owner of a chain, in the remote and in its listing.
func (r Remote) claim(ctx context.Context, chain *Chain, cluster string) error {
	name := fmt.Sprintf("owner.%04d.%s", chain.claims+1, cluster)
	file := rclone.File{Path: path.Join(chain.Dir, name)}
	if err := r.put(ctx, file.Path, "This chain belongs to cluster "+cluster+"."); err != nil {
		return err
	}

	chain.files[name] = []rclone.File{file}
	chain.ownership = ownershipOf(*chain)
	return nil
}

// TakeOver gives a cluster the present chains of some guests. It returns how many it has taken, also with an error.
func (r Remote) TakeOver(ctx context.Context, cluster string, uuids []string) (taken int, _ error) {
	guests, err := r.Guests(ctx)
	if err != nil {
		return 0, err
	}

	for _, guest := range guests {
		if !slices.Contains(uuids, guest.UUID) {
			continue
		}
		for _, chain := range guest.Chains {
			if chain.Owner == cluster {
				continue
			}
			if err := r.claim(ctx, &chain, cluster); err != nil {
				return taken, err
			}
			taken++
		}
	}
	return taken, nil
}

// adopt claims the chains without an owner, up to the last that has a backup of this cluster. For a recovered guest, it claims
// only those that have one, and the backups in the directory are no evidence.
func (u *Upload) adopt(ctx context.Context) error {
	if u.Cluster == "" {
		return nil
	}
	ourBackups := u.Copied
	if !u.Recovered {
		ourBackups = slices.Concat(ourBackups, u.local)
	}
	hasOurBackup := func(chain Chain) bool { return slices.ContainsFunc(ourBackups, chain.mentions) }

	end := 0
	for i, chain := range u.guest.Chains {
		if chain.Owner == "" && hasOurBackup(chain) {
			end = i + 1
		}
	}

	for i, chain := range u.guest.Chains[:end] {
		if chain.Owner != "" {
			continue
		}
		if u.Recovered && !hasOurBackup(chain) {
			continue
		}
		if err := u.To.claim(ctx, &u.guest.Chains[i], u.Cluster); err != nil {
			return err
		}
	}
	return nil
}
