package admin

import (
	"encoding/json"
	"errors"
	"fmt"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"virtlvm/internal/api"
)

// Whatever can be known beforehand is in the plan. So each command is compared with the plan that was shown directly before it. No
// fault is injected between the two: Run fails hosts only between commands, and the hostile days compare nothing.

// ReviewingDriver is a Driver that shows plans, and whose Site.Dir is a local directory.
type ReviewingDriver interface {
	Driver
	// Review is Submit, directly after a preview.
	Review(host, kind string, args any) Review
}

// Review is a command with its preview.
type Review struct {
	Plan    api.CommandPlan
	Refusal error // of the preview
	Command api.Command
}

// ErrSurprise is the violation of a sequence in which only a plan was at fault.
var ErrSurprise = errors.New("a plan is incomplete")

// comparison finds the surprises of a command: what has happened although its plan has not said so.
type comparison struct {
	Review
	kind          string
	before, after inventory
	surprises     []string
}

// inventory is what a command could lose or change.
type inventory struct {
	State
	backups   []string // IDs
	snapshots []string // "UUID NAME"
}

// submitAndObserve runs a command, and updates the state. It notes the surprises for the end of the sequence, because a violation of
// the model says more about a fault that causes both.
func (a *administrator) submitAndObserve(host, kind string, args any) api.Command {
	reviewer, showsPlans := a.driver.(ReviewingDriver)
	if !showsPlans {
		c := a.submit(host, kind, args)
		a.state = a.driver.Observe()
		a.giveUpSavedMemory(c)
		return c
	}

	if a.state.isOutdated {
		a.state = a.driver.Observe()
	}
	c := comparison{kind: kind, before: a.inventory()}
	c.Review = reviewer.Review(host, kind, args)
	a.state = a.driver.Observe()
	c.after = a.inventory()

	a.giveUpSavedMemory(c.Command)
	c.compare()
	for _, surprise := range c.surprises {
		a.Logf("    surprise: %s", surprise)
		a.surprises = append(a.surprises, fmt.Errorf("%w: %s: %s", ErrSurprise, kind, surprise))
	}
	return c.Command
}

// giveUpSavedMemory follows the warning that a command has locked a disk of a guest whose image is on the host that is down.
func (a *administrator) giveUpSavedMemory(c api.Command) {
	for _, w := range c.Warnings {
		if w.Code != api.WarnState || w.Host != a.failed {
			continue
		}
		for _, g := range a.guests {
			isNamed := slices.ContainsFunc(keys(g.disks), func(target string) bool { return names(w.Message, g.disks[target].top.Volume) })
			if isNamed && g.home == a.failed {
				g.saved = false
			}
		}
	}
}

func (a *administrator) inventory() inventory {
	const manifest = ".manifest.json"
	found := inventory{State: a.state}
	files, err := filepath.Glob(filepath.Join(a.Dir, "*", "*"+manifest))
	must(err)
	for _, file := range files {
		found.backups = append(found.backups, strings.TrimSuffix(filepath.Base(file), manifest))
	}
	for _, g := range a.guests {
		found.snapshots = append(found.snapshots, a.listedSnapshots(g)...)
	}
	return found
}

// listedSnapshots returns the snapshots of the model that a guest still has, as "UUID NAME".
func (a *administrator) listedSnapshots(g *guest) (listed []string) {
	hosts := a.definers(g)
	if len(g.snapshots) == 0 || len(hosts) == 0 {
		return nil
	}
	host := hosts[0]
	if slices.Contains(hosts, g.home) {
		host = g.home
	}
	snapshots, err := a.driver.Snapshots(host, a.definition(host, g).Name)
	if err != nil { // checkSnapshots decides whether it may fail
		snapshots = nil
		for _, name := range keys(g.snapshots) {
			snapshots = append(snapshots, api.GuestSnapshot{Name: name})
		}
	}
	for _, s := range snapshots {
		listed = append(listed, g.uuid+" "+s.Name)
	}
	return listed
}

func (c *comparison) surprise(format string, args ...any) {
	c.surprises = append(c.surprises, fmt.Sprintf(format, args...))
}

func (c *comparison) compare() {
	hasFailed := c.Command.Error != ""
	switch {
	case c.Refusal != nil && !hasFailed:
		c.surprise("it succeeds, but its plan is refused: %v", c.Refusal)
		return
	case c.Refusal == nil && hasFailed && c.Command.ID == 0:
		c.surprise("it is refused: %s", c.Command.Error)
	case c.Refusal == nil && hasFailed && !c.foretellsFailure():
		c.surprise("it fails: %s", c.Command.Error)
	}
	c.compareWarnings()
	c.compareVolumes()
	c.compareBackups()
	c.compareSnapshots()
	for _, uuid := range c.guests() {
		c.compareGuest(uuid)
	}
}

// foretellsFailure reports whether the plan has announced the failure of a command that still does a part of its work.
func (c *comparison) foretellsFailure() bool {
	failure, _ := api.SplitWarnings(c.Command.Error, c.Command.Warnings)
	isInNotes := slices.ContainsFunc(c.Plan.Notes, func(note string) bool { return strings.HasSuffix(note, failure) })
	return isInNotes || c.keepsVolumes(failure) || c.keepsGuests(failure) || c.warnsOfOutdatedDisk(failure)
}

// warnsOfOutdatedDisk reports whether the plan of a start has named the outdated volume for which the hook refuses it.
func (c *comparison) warnsOfOutdatedDisk(failure string) bool {
	isOutdated := func(volume string) bool {
		namesIt := func(w api.Warning) bool { return w.Code == api.WarnLeftover && names(w.Message, volume) }
		return names(failure, volume) && slices.ContainsFunc(c.Plan.Warnings, namesIt)
	}
	return c.kind == api.KindGuestStart && slices.ContainsFunc(keys(c.before.Volumes), isOutdated)
}

// keepsGuests reports whether the plan has said that the guests in a failure cannot leave their host.
func (c *comparison) keepsGuests(failure string) bool {
	var stuck int
	for _, uuid := range c.guests() {
		for _, dom := range c.before.documents(uuid) {
			if !strings.Contains(failure, " "+dom.Name+" (") {
				continue
			}
			stays := func(row api.PlannedGuest) bool { return row.Guest == dom.Name && row.From != "" && row.To == "" }
			if !slices.ContainsFunc(c.Plan.Guests, stays) {
				return false
			}
			stuck++
		}
	}
	return stuck > 0 && (c.kind == api.KindHostEvacuate || c.kind == api.KindHostDrain)
}

// keepsVolumes reports whether the plan has said that the volumes in a failure cannot move.
func (c *comparison) keepsVolumes(failure string) bool {
	isUnrelated := func(row api.PlannedVolume) bool { return !names(failure, row.Volume) }
	stuck := slices.DeleteFunc(slices.Clone(c.Plan.Volumes), isUnrelated)
	return len(stuck) > 0 && !slices.ContainsFunc(stuck, func(row api.PlannedVolume) bool { return row.Tier != api.TierStays })
}

// repeatsLoss reports whether a warning is about a leftover that the plan deletes.
func (c *comparison) repeatsLoss(w api.Warning) bool {
	return w.Code == api.WarnLeftover && slices.ContainsFunc(c.Plan.Volumes, func(row api.PlannedVolume) bool {
		return row.Tier == api.TierDelete && names(w.Message, row.Volume)
	})
}

// compareWarnings also accepts other words with the same code, because a plan says "will" where a result says "was". Such a warning
// of the plan accounts for one of the result, or for all about its host, which each sub-command repeats.
func (c *comparison) compareWarnings() {
	wasGiven := func(w api.Warning) bool { return slices.ContainsFunc(c.Command.Warnings, w.Repeats) }
	unused := slices.DeleteFunc(slices.Clone(c.Plan.Warnings), wasGiven)
	for _, given := range c.Command.Warnings {
		isAlike := func(planned api.Warning) bool { return planned.Code == given.Code && planned.Host == given.Host }
		isPlanned := slices.ContainsFunc(c.Plan.Warnings, given.Repeats) || slices.Contains(c.Plan.Notes, given.Message)
		isHostKnown := given.Host != "" && slices.ContainsFunc(c.Plan.Warnings, isAlike)
		if isPlanned || isHostKnown || c.isExcused(given) {
			continue
		}
		i := slices.IndexFunc(unused, isAlike)
		if i < 0 {
			c.surprise("it warns (%s): %s", given.Code, given.Message)
			continue
		}
		unused = slices.Delete(unused, i, i+1)
	}
}

// isExcused reports whether a warning needs none in the plan. What a seed in a backup contains shows only once it has been restored.
func (c *comparison) isExcused(w api.Warning) bool {
	concernsRestoredSeed := c.Command.Kind == api.KindBackupRestore && strings.Contains(w.Message, "no longer contains a cloud-init seed")
	return concernsRestoredSeed || c.repeatsLoss(w)
}

// names reports whether a part of a plan contains a name, other than as the beginning of a longer one.
func names(part any, name string) bool {
	doc, err := json.Marshal(part)
	must(err)
	isSeparator := func(r rune) bool { return strings.ContainsRune(`"\ ,;:()`, r) }
	return slices.Contains(strings.FieldsFunc(string(doc), isSeparator), name)
}

// loses reports whether the plan has a loss of an object whose name begins so.
func (c *comparison) loses(object string) bool {
	return slices.ContainsFunc(c.Plan.Losses, func(l api.PlannedLoss) bool { return strings.HasPrefix(l.Object, object) })
}

func (c *comparison) losesGuest(uuid string) bool {
	return slices.ContainsFunc(c.Plan.Losses, func(l api.PlannedLoss) bool {
		return l.ID == uuid && strings.HasPrefix(l.Object, "guest ")
	})
}

func (c *comparison) compareVolumes() {
	for _, volume := range keys(c.before.Volumes) {
		if c.after.Volumes[volume] == nil && !c.plansRemoval(volume) {
			c.surprise("it removes a volume: %s", volume)
		}
	}
	for _, volume := range keys(c.after.Volumes) {
		isNew := c.before.Volumes[volume] == nil && !isInternal(volume)
		isPlannedImage := editionSuffix.MatchString(volume) && names(c.Plan.Changes, editionSuffix.ReplaceAllString(volume, ""))
		if isNew && !isPlannedImage && !c.plansCreation(volume) {
			c.surprise("it creates a volume: %s", volume)
		}
	}
}

// moves reports whether the plan moves a volume to a VG, or with "" anywhere.
func (c *comparison) moves(lv, vg string) bool {
	return slices.ContainsFunc(c.Plan.Changes, func(change api.PlannedChange) bool {
		isIt := change.Property == api.PropertyLocation && path.Base(change.Object) == lv
		return isIt && (vg == "" || change.To == vg)
	})
}

func (c *comparison) plansRemoval(volume string) bool {
	if strings.Contains(volume, "/virtlvm-") { // it has virtlvm's own records, and lasts as long as there are any
		return true
	}
	isOfSnapshot := isInternal(volume) && c.loses("snapshot ") // a layer is how a snapshot keeps its state
	return names(c.Plan.Losses, volume) || c.moves(path.Base(volume), "") || isOfSnapshot
}

// restoredSuffix is the random end of the name of a restored volume, which only the command draws.
var restoredSuffix = regexp.MustCompile(`-r[0-9a-f]{6}$`)

func (c *comparison) plansCreation(volume string) bool {
	if names(c.Plan.Changes, volume) || names(c.Plan.Volumes, volume) {
		return true
	}
	isRestored := restoredSuffix.MatchString(volume) && slices.ContainsFunc(c.Plan.Targets, func(target string) bool {
		return target == restoredSuffix.ReplaceAllString(volume, "-rXXXXXX")
	})
	return isRestored || c.moves(path.Base(volume), path.Dir(volume))
}

func (c *comparison) compareBackups() {
	for _, id := range c.before.backups {
		if !slices.Contains(c.after.backups, id) && !c.loses("backup "+id) {
			c.surprise("it removes a backup: %s", id)
		}
	}
}

func (c *comparison) compareSnapshots() {
	for _, snapshot := range c.before.snapshots {
		uuid, name, _ := strings.Cut(snapshot, " ")
		isPlanned := c.loses(fmt.Sprintf("snapshot %q ", name)) || c.losesGuest(uuid) && c.after.documents(uuid) == nil
		if !slices.Contains(c.after.snapshots, snapshot) && !isPlanned {
			c.surprise("it removes a snapshot: %s", snapshot)
		}
	}
}
