package alarm

import (
	"regexp"
	"strings"

	"virtlvm/internal/api"
)

// olderTexts recognize the problems of the releases that send no keys. They match those releases' wording, not today's.
var olderTexts = []struct {
	t    *Type
	name *regexp.Regexp
}{
	{BackupFailed, regexp.MustCompile(`^backup policy (\S+), guest `)},
	{SpaceFull, regexp.MustCompile(`^volume group (\S+) is (?:low on space|full)`)},
	{MetadataFull, regexp.MustCompile(`^the LVM metadata area of volume group (\S+) is `)},
	{RestartGivenUp, regexp.MustCompile(`^guest (.+?) is not restarted: `)},
	{RestartFailed, regexp.MustCompile(`^cannot restart guest (.+?) on \S+: `)},
	{CommandUnresolved, regexp.MustCompile(`^command (\d+) `)},
}

// olderRestore matches what older releases report on every host while a guest runs from its backup.
var olderRestore = regexp.MustCompile(`^\S+ still depends on the backup from which it was started`)

// OfOlderStatus returns the alarms of a status from a release that sends none.
func OfOlderStatus(s api.Status) []api.Alarm {
	all := OfFields(s)
	for _, problem := range s.Problems {
		title, detail, _ := strings.Cut(problem, "; ")
		a := api.Alarm{Kind: KindProblem, Severity: critical, Title: title, Detail: detail, Hosts: []string{s.Host}}
		all = append(all, withKey(s.Host, a))
	}
	return all
}

// Complete adds the keys that the release of a host omits. It drops that release's alarms about restores in progress,
// because a current host reports those that do not advance.
func Complete(host string, alarms []api.Alarm) (all []api.Alarm) {
	for _, a := range alarms {
		if a.Causes != nil || !olderRestore.MatchString(a.Title) {
			all = append(all, withKey(host, a))
		}
	}
	return all
}

func withKey(host string, a api.Alarm) api.Alarm {
	volume, _, _ := strings.Cut(a.Title, " ")
	vg, _, _ := strings.Cut(volume, "/")
	switch {
	case a.Key != "":
	case a.Kind == Pending.Kind:
		a.Key = Pending.KeyOf(About{Host: host, VG: vg, Volume: volume})
	case a.Kind != KindProblem:
		a.Key = About{Host: host}.key(a.Kind + "/{host}")
	default:
		a.Key = UnknownVG.KeyOf(About{Host: host})
		for _, older := range olderTexts {
			if m := older.name.FindStringSubmatch(Text(a)); m != nil {
				a.Key = older.t.KeyOf(About{Host: host, Guest: m[1], VG: m[1], Name: m[1]})
			}
		}
	}
	return a
}
