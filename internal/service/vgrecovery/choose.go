package vgrecovery

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"virtlvm/internal/api"
	"virtlvm/internal/san/vgmeta"
)

// origin is the kind of place where a copy was found. Of two copies with one seqno, the later kind is used.
type origin int

const (
	damagedLUN  origin = iota // it may never have been committed
	archiveFile               // a command has begun to change it
	backupFile
	intactLUN // the committed state
	givenFile
)

// version is a copy of the metadata.
type version struct {
	*vgmeta.Metadata
	host, source string
	origin       origin
}

func (c version) String() string { return c.source + " on " + c.host }

// identify returns the UUID of the VG that the name stands for.
func (v *survey) identify(labels []vgmeta.Label) (string, error) {
	name := v.request.VG
	var visible, copied []string
	for _, l := range labels {
		if l.VG == name && l.VGUUID != "" && !slices.Contains(visible, l.VGUUID) {
			visible = append(visible, l.VGUUID)
		}
	}
	for _, c := range v.copies {
		if !slices.Contains(copied, c.UUID) {
			copied = append(copied, c.UUID)
		}
	}

	var uuid string
	switch {
	case len(visible) > 1:
		return "", fmt.Errorf("%s sees several volume groups named %s; rename all but one with 'vgrename UUID NAME'", v.Host, name)
	case len(visible) == 1 && v.given != nil && v.given.UUID != visible[0]:
		return "", fmt.Errorf("the file describes %s, but another volume group is now named %s; rename or remove that first",
			v.given.UUID, name)
	case len(visible) == 1:
		uuid = visible[0]
	case v.given != nil:
		uuid = v.given.UUID
	case len(copied) == 1:
		uuid = copied[0]
	case len(copied) == 0:
		return "", fmt.Errorf("no copy of a volume group %s was found%s; check the name, or specify a copy with --file; see %s",
			name, v.silence(), howTo)
	default:
		return "", fmt.Errorf("the copies belong to different volume groups named %s; specify the right one with --file", name)
	}

	for _, host := range v.hosts {
		if slices.ContainsFunc(host.Active, func(a vgmeta.Active) bool { return a.VG != vgmeta.Compact(uuid) }) {
			return "", fmt.Errorf("%s has active volumes of another volume group named %s than %s; see %s", host.name, name, uuid, howTo)
		}
	}
	return uuid, nil
}

func (v *survey) silence() string {
	if len(v.silent) == 0 {
		return ""
	}
	return ", but " + strings.Join(v.silent.Hosts(), ", ") + " could not be asked"
}

// versions returns the copies of the VG that is being recovered.
func (v *survey) versions() []version {
	return slices.DeleteFunc(slices.Clone(v.copies), func(c version) bool { return c.UUID != v.result.UUID })
}

func byAge(a, b version) int {
	return cmp.Or(cmp.Compare(a.Seqno, b.Seqno), cmp.Compare(a.origin, b.origin))
}

// choose selects the copy to restore.
func (v *survey) choose(labels []vgmeta.Label) error {
	all := v.versions()
	if len(all) == 0 {
		return fmt.Errorf("no copy of volume group %s was found; specify one with --file", v.request.VG)
	}
	v.chosen = slices.MaxFunc(all, byAge)
	if i := slices.IndexFunc(all, func(c version) bool { return c.origin == givenFile }); i >= 0 {
		v.chosen = all[i]
	}

	for _, c := range all {
		isLost := func(pv vgmeta.PV) bool { return !slices.ContainsFunc(labels, v.isMember(pv)) }
		switch {
		case c.origin != intactLUN:
		case !slices.ContainsFunc(c.PVs, isLost): // LVM has the whole VG, whatever the files say
			v.chosen = c
			return nil
		case v.chosen.origin == givenFile && c.Seqno >= v.chosen.Seqno:
			return fmt.Errorf("%s has seqno %d, which LVM would prefer to the file; omit --file", c.source, c.Seqno)
		}
	}
	return nil
}

// isMember matches the label of a physical volume that LVM finds in the VG.
func (v *survey) isMember(pv vgmeta.PV) func(vgmeta.Label) bool {
	return func(l vgmeta.Label) bool { return l.PV == pv.UUID && l.VGUUID == v.result.UUID }
}

// judge says whether the VG can have changed after the chosen copy.
func (v *survey) judge() (freshness string, doubts []string) {
	if v.chosen.origin == intactLUN {
		return api.CopyCurrent, nil
	}
	proofs := v.contradictions()
	for _, c := range v.versions() {
		if c.Seqno > v.chosen.Seqno && !c.Written.Before(v.chosen.Written) {
			proofs = append(proofs, fmt.Sprintf("%s has the later seqno %d", c, c.Seqno))
		} else if doubt := v.doubtFrom(c); doubt != "" {
			doubts = append(doubts, doubt)
		}
	}
	for _, host := range v.hosts {
		doubts = append(doubts, host.unreadable...)
		if host.BackupsOff {
			doubts = append(doubts, host.name+" keeps no backup of its changes, because lvm.conf turns that off")
		} else if len(v.activeOn(host)) > 0 && !v.hasCopyFrom(host.name) {
			doubts = append(doubts, host.name+" uses the volume group, but has no copy of it")
		}
	}
	if v.knowsNoOtherHost() {
		doubts = append(doubts, v.Host+" knows no other host; if the cluster has any, list them under [peers] hosts in virtlvm.toml")
	}
	for _, host := range v.silent {
		doubts = append(doubts, fmt.Sprintf("%s may have a newer copy, but cannot be asked: %s", host.Host, api.OneLine(host.Err.Error())))
	}

	switch {
	case len(proofs) > 0:
		return api.CopyOutdated, append(proofs, doubts...)
	case len(doubts) > 0:
		return api.CopyUncertain, doubts
	}
	return api.CopyCurrent, nil
}

func (v *survey) knowsNoOtherHost() bool { return len(v.hosts) == 1 && len(v.silent) == 0 }

func (v *survey) hasCopyFrom(host string) bool {
	return slices.ContainsFunc(v.versions(), func(c version) bool { return c.host == host })
}

// clockSlack is the difference between the hosts' clocks that raises no doubt.
const clockSlack = time.Minute

// doubtFrom returns why a copy suggests that the chosen one is not the last, or "".
func (v *survey) doubtFrom(c version) string {
	chosen := v.chosen
	isCurrentWhenWritten := c.origin == backupFile || c.origin == intactLUN
	switch {
	case c.origin == archiveFile && c.Seqno == chosen.Seqno:
		return fmt.Sprintf("a command on %s may have made a change without a backup; %s precedes '%s'", c.host, c.source, c.Command)
	case c.Metadata == chosen.Metadata && c.origin == damagedLUN:
		return "the copy on " + c.source + " is newer than all backups, so a still newer one may have been overwritten"
	case c.Seqno > chosen.Seqno:
		return fmt.Sprintf("%s has the higher seqno %d, although it was written earlier", c, c.Seqno)
	case c.Seqno < chosen.Seqno && c.origin == intactLUN:
		return fmt.Sprintf("the intact LUN %s has the lower seqno %d", c.source, c.Seqno)
	case c.Seqno < chosen.Seqno && isCurrentWhenWritten && c.Written.After(chosen.Written.Add(clockSlack)):
		return fmt.Sprintf("%s was written later with the lower seqno %d, as happens after an older copy was restored", c, c.Seqno)
	}
	return ""
}

// contradictions compares the chosen copy with the tables of the active volumes. A smaller table proves nothing: a host
// that shares a volume need not have followed its growth.
func (v *survey) contradictions() (found []string) {
	for _, host := range v.hosts {
		for _, active := range v.activeOn(host) {
			lv, listed := v.volumeOf(active)
			isMoved := func(run vgmeta.Mapping) bool {
				_, start, isLinear := lv.Locate(run.VolumeOffset)
				return isLinear && start != run.Start
			}
			switch {
			case !listed:
				found = append(found, fmt.Sprintf("volume %s is active on %s, but is not in the copy", active.Name, host.name))
			case active.Size > lv.Size:
				found = append(found, fmt.Sprintf("volume %s has %s on %s, but only %s in the copy",
					active.Name, api.FormatSize(active.Size), host.name, api.FormatSize(lv.Size)))
			case slices.ContainsFunc(active.Runs, isMoved):
				found = append(found, fmt.Sprintf("volume %s has other extents on %s than in the copy", active.Name, host.name))
			}
		}
	}
	return found
}

func (v *survey) volumeOf(active vgmeta.Active) (vgmeta.LV, bool) {
	return v.chosen.Find(func(lv vgmeta.LV) bool { return vgmeta.Compact(lv.UUID) == active.LV })
}
