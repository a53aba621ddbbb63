package cli

import (
	"fmt"
	"time"

	"github.com/urfave/cli/v2"

	"virtlvm/internal/api"
	"virtlvm/internal/client"
)

// backupSpace prints `backup list --space`.
func (p *program) backupSpace(list api.BackupList) error {
	guests := collect(api.SpaceByGuest(list.Backups), func(g api.GuestSpace) []string {
		return []string{g.Guest, number(g.Backups), api.FormatSize(g.Used), backupTime(g.Deleted), g.UUID}
	})
	if err := p.table("GUEST|BACKUPS|SIZE|DELETED|UUID?", guests); err != nil || len(list.Directories) == 0 {
		return err
	}
	p.printf("\n")
	return p.table("DIRECTORY|LISTED|FREE|SIZE", collect(list.Directories, func(dir api.DirectorySpace) []string {
		var listed int64
		for _, b := range list.Backups {
			if b.Dir == dir.Dir {
				listed += b.Used()
			}
		}
		return []string{dir.Dir, api.FormatSize(listed), ifMeasured(dir, dir.Free), ifMeasured(dir, dir.Size)}
	}))
}

// ifMeasured formats a figure of a file system, unless that states none.
func ifMeasured(dir api.DirectorySpace, bytes int64) string {
	if dir.Size == 0 {
		return api.Unknown
	}
	return api.FormatSize(bytes)
}

// policySpace is what a policy takes of its directory.
type policySpace struct {
	api.PolicySpace
	dir api.BackupSpace
}

// spaceOfPolicies returns the figures by policy. The settings are shown without them too, so a failure is only a warning.
func spaceOfPolicies(c *cli.Context) map[string]policySpace {
	dirs, err := askCluster(c, (*client.Client).BackupSpace)
	if err != nil && api.KindOf(err) != api.KindNotFound { // release 0.6.0 lacks the route
		warn(c, fmt.Sprintf("the space of the backups is unknown: %v", err))
	}
	all := map[string]policySpace{}
	for _, dir := range dirs {
		if dir.Problem != "" {
			warn(c, fmt.Sprintf("the space in %s is unknown or outdated: %s", dir.Dir, dir.Problem))
		}
		for _, part := range dir.Policies {
			all[part.Policy] = policySpace{part, dir}
		}
	}
	return all
}

func (s policySpace) used() string {
	if s.dir.Measured.IsZero() {
		return api.Unknown
	}
	return api.FormatSize(s.Used)
}

func (s policySpace) free() string { return ifMeasured(s.dir.DirectorySpace, s.dir.Free) }

func (s policySpace) String() string {
	if s.dir.Measured.IsZero() {
		return api.Unknown
	}
	text := fmt.Sprintf("%s used, %s free; a run adds about %s", s.used(), s.free(), api.FormatSize(s.NextRun))
	if s.dir.Low {
		text += fmt.Sprintf("; fewer than %d runs fit", api.RunsAhead)
	}
	return text
}

// keepDeletedOption reads --keep-deleted. It returns nil if that is not specified, and 0 for unlimited.
func keepDeletedOption(c *cli.Context) (*int64, error) {
	if !c.IsSet("keep-deleted") {
		return nil, nil //nolint:nilnil // the setting stays as it is
	}
	if c.String("keep-deleted") == unlimited {
		return new(int64), nil
	}
	seconds, err := ageOption(c, "keep-deleted")
	return &seconds, err
}

// keptDeleted says how long a policy keeps the backups of deleted guests.
func keptDeleted(b api.BackupPolicy) string {
	return "the backups of a deleted guest stay" + after(" for ", api.FormatKeepDeleted(b))
}

// deletionNote marks a backup of a deleted guest.
func deletionNote(b api.Backup) string {
	return "guest deleted on " + b.GuestDeleted.Local().Format(time.DateOnly) + after(", expires ", backupTime(b.Expires))
}
