package offsite

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"virtlvm/internal/backup/backupdir"
)

// A cluster that has restored a guest from a remote can upload it there too. Nothing in the remote tells a successor from a drill,
// until the successor takes the chains over. Before that, no backup is the latest, and the administrator must choose.

// unnamedCluster stands for the cluster of a chain that records none.
const unnamedCluster = "unnamed"

// uploader returns the cluster that has begun a chain. Unlike the owner, it never changes.
func (c Chain) uploader() string { return cmp.Or(c.writer, c.Owner, unnamedCluster) }

// UploadedBy returns the guest with only the chains that a cluster has begun.
func (g Guest) UploadedBy(cluster string) Guest {
	g.Chains = slices.DeleteFunc(slices.Clone(g.Chains), func(chain Chain) bool { return chain.uploader() != cluster })
	return g
}

// Rivals describes the clusters that compete with a backup which was selected by its time, or returns "". all are the backups
// that could have been selected, oldest first.
func (g Guest) Rivals(selected backupdir.Entry, all backupdir.Catalog) string {
	uploader := g.Chain(selected).uploader()
	ownsAll := true
	latest := map[string]string{} // by cluster
	for _, entry := range all {
		chain := g.Chain(entry)
		ownsAll = ownsAll && chain.Owner == uploader
		latest[chain.uploader()] = entry.ID
	}
	if len(latest) < 2 || ownsAll {
		return ""
	}

	var descriptions []string
	for _, cluster := range slices.Sorted(maps.Keys(latest)) {
		first := g.UploadedBy(cluster).Listed()[0].Time().UTC().Format(time.DateTime)
		descriptions = append(descriptions, fmt.Sprintf("cluster %s from %s UTC up to backup %s", cluster, first, latest[cluster]))
	}
	return strings.Join(descriptions, ", and ")
}
