package cli

import (
	"path"
	"slices"
	"strings"

	"github.com/urfave/cli/v2"

	"virtlvm/internal/api"
	"virtlvm/internal/client"
)

// selection is what a command line of forGuests says about its guests: those of the arguments, or else all, as far as they pass
// the filter. An argument is a pattern only if no guest has it as its name.
type selection struct {
	filter
	arguments []string
	// delegated is nil unless the user is a delegate, whose patterns and options select only the guests with these UUIDs.
	delegated []string
}

// filter has the options that select guests.
type filter struct {
	tags    []string // a guest needs all of them
	hasHost bool
	host    string
	all     bool
}

func (job guestJob) filter(c *cli.Context) filter {
	f := filter{all: c.Bool("all")}
	if !job.addsTags || c.NArg() == 0 {
		f.tags = listOption(c, "tag")
	}
	if !job.forStopped {
		f.hasHost = c.IsSet("on")
		f.host = c.String("on")
	}
	return f
}

func (f filter) isSet() bool { return len(f.tags) > 0 || f.hasHost || f.all }

func (f filter) admits(g api.ClusterGuest) bool {
	return hasAllTags(g.Tags, f.tags) && (!f.hasHost || g.Host == f.host)
}

// hasAllTags is what several tags mean in every command.
func hasAllTags(tags, wanted []string) bool {
	return !slices.ContainsFunc(wanted, func(tag string) bool { return !slices.Contains(tags, tag) })
}

// matching returns the guests of a pattern. It returns none for a name.
func matching(all api.ClusterGuests, argument string) (guests []api.ClusterGuest) {
	if !isPattern(argument) || len(guestsNamed(all, argument)) > 0 {
		return nil
	}
	for _, g := range all.Guests {
		matches, _ := path.Match(argument, g.Name) //nolint:errcheck // the pattern was checked
		if matches && !strings.HasPrefix(g.Name, api.TestGuestPrefix) {
			guests = append(guests, g)
		}
	}
	return guests
}

// isOneName reports whether the selection is a single name. So is a pattern without a match, which the daemon then judges.
func (s selection) isOneName(c *cli.Context) (bool, error) {
	if s.isSet() || len(s.arguments) != 1 {
		return false, nil
	}
	if !isPattern(s.arguments[0]) {
		return true, nil
	}
	all, err := askCluster(c, (*client.Client).ClusterGuests)
	return len(matching(all, s.arguments[0])) == 0, err
}

// affectedBy returns those of some unlisted hosts that may have further guests of the selection.
func (s selection) affectedBy(all api.ClusterGuests, hosts []string) []string {
	hasPattern := slices.ContainsFunc(s.arguments, func(argument string) bool { return len(matching(all, argument)) > 0 })
	if !s.isSet() && !hasPattern {
		return nil
	}
	return slices.DeleteFunc(slices.Clone(hosts), func(host string) bool { return s.hasHost && host != s.host })
}

// runs returns a run for each selected guest, in the order of the arguments.
func (s selection) runs(all api.ClusterGuests) ([]*guestRun, error) {
	var runs []*guestRun
	byName := map[string]*guestRun{}
	add := func(name string, isMatched bool) {
		if byName[name] == nil {
			byName[name] = &guestRun{name: name, isMatched: true}
			runs = append(runs, byName[name])
		}
		byName[name].isMatched = byName[name].isMatched && isMatched
	}
	addAdmitted := func(guests []api.ClusterGuest) {
		for _, g := range guests {
			isForeign := s.delegated != nil && !slices.Contains(s.delegated, g.UUID)
			if s.admits(g) && !isForeign && !strings.HasPrefix(g.Name, api.TestGuestPrefix) {
				add(g.Name, true)
			}
		}
	}

	if len(s.arguments) == 0 {
		addAdmitted(all.Guests)
	}
	for _, argument := range s.arguments {
		matches := matching(all, argument)
		switch {
		case len(matches) > 0:
			if err := checkIsNoName(all, argument); err != nil {
				return nil, err
			}
			addAdmitted(matches)
		case s.isSet():
			addAdmitted(guestsNamed(all, argument))
		default:
			add(argument, false)
		}
	}
	if len(runs) == 0 {
		unlisted := after(", but those of these hosts cannot be listed: ", list(s.affectedBy(all, all.Unreachable)))
		return nil, notFound("%s%s; see `virtlvm list`", s.describeNone(), unlisted)
	}
	return runs, nil
}

// checkIsNoName refuses a pattern that may be the name of a guest that cannot be listed, such as db[1]. One with an asterisk is
// accepted, so that a failed host does not prevent work on the other guests.
func checkIsNoName(all api.ClusterGuests, pattern string) error {
	unlisted := slices.Concat(all.Unreachable, all.Down)
	if len(unlisted) == 0 || strings.Contains(pattern, "*") {
		return nil
	}
	return api.Errorf(api.KindUnknown, "cannot determine whether %s is a pattern or the name of a guest of %s, so nothing was done; "+
		"name the guests that it matches, or use a pattern with *", pattern, strings.Join(unlisted, ", "))
}

// describeNone says that the selection is empty.
func (s selection) describeNone() string {
	conditions := []string{
		after("matches ", strings.Join(s.arguments, " or ")), after("has the tags ", strings.Join(s.tags, ", ")), after("runs on ", s.host),
	}
	conditions = slices.DeleteFunc(conditions, func(text string) bool { return text == "" })
	if len(conditions) == 0 {
		return "there are no guests"
	}
	if s.delegated != nil {
		return "none of your guests " + strings.Join(conditions, " and ")
	}
	return "no guest " + strings.Join(conditions, " and ")
}
