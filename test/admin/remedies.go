package admin

import (
	"fmt"
	"math/rand/v2"
	"regexp"
	"slices"
	"strings"
	"time"

	"virtlvm/internal/api"
)

// A remedy is a command that a refusal or an alarm names. It is pasted into the CLI, must be accepted, and must lead on:
// afterwards, the same message must not appear again. It must leave alone the guests that it does not name.

// Remedies collects the remedies that were run.
type Remedies struct {
	Ran   []string
	Wrong []string
}

// refused is the panic that ends a sequence at a refusal that names a command.
type refused struct {
	Request
	message string
}

// remedyDay is the state of a sequence whose remedies are followed.
type remedyDay struct {
	*administrator
	driver HostileDriver
	found  *Remedies
}

// longestLead is how many refusals may follow each other before a remedy succeeds.
const longestLead = 4

var quotedCommand = regexp.MustCompile(`'virtlvm ([^']*)'`)

// commandsIn returns the command lines in a message, without the program's name.
func commandsIn(message string) (lines []string) {
	for _, match := range quotedCommand.FindAllStringSubmatch(message, -1) {
		lines = append(lines, match[1])
	}
	return lines
}

// FollowRemedies runs random steps up to the first refusal that names a command, and follows its remedies.
// It then follows the remedies of all alarms.
func FollowRemedies(driver HostileDriver, site Site, seed uint64, found *Remedies) error {
	d := remedyDay{newAdministrator(driver, site, Tally{}), driver, found}
	d.random = rand.New(rand.NewPCG(seed, 2))
	d.awkwardNames = true
	return attempt(func() {
		d.setUp()
		if refusal := d.seekRefusal(seed); refusal != nil {
			d.Logf("    %s: %s %+v: %s", refusal.Host, refusal.Kind, refusal.Args, refusal.message)
			d.follow(refusal.Host, refusal.message, func() string { return driver.Submit(refusal.Host, refusal.Kind, refusal.Args).Error }, 0)
		}
		d.followAlarms()
	})
}

// seekRefusal returns nil if no step is refused with a remedy.
func (d remedyDay) seekRefusal(seed uint64) (refusal *refused) {
	const steps = 25
	defer func() {
		d.seeksRefusal = false
		switch p := recover().(type) {
		case nil:
		case refused:
			refusal = &p
		default:
			panic(p)
		}
	}()
	all := actions()
	for i, step := range Long(seed, steps).Steps {
		d.seeksRefusal = i >= int(seed%10) // the first refusals are always the simplest
		d.Logf("%s", step.Action)
		all[step.Action].run(d.administrator)
	}
	return nil
}

// follow runs the remedies of a message until repeat returns another one.
func (d remedyDay) follow(host, message string, repeat func() string, depth int) {
	var changes []string
	for _, line := range commandsIn(message) {
		if !d.paste(host, line, message, depth) {
			return
		}
		if onlyShows(line) {
			continue
		}
		if offersSubstitute(line) || undoes(line, message) {
			return
		}
		changes = append(changes, line)
		if repeat() != message {
			return
		}
	}
	if len(changes) > 0 {
		d.blame(strings.Join(changes, "', then 'virtlvm "), message, "the same message appears again")
	}
}

// paste runs one remedy, and those of its own refusals. It reports whether it has succeeded in the end.
func (d remedyDay) paste(host, line, message string, depth int) bool {
	d.found.Ran = append(d.found.Ran, line)
	words := shellWords(line)
	if err := d.fillIn(words); err != nil {
		d.blame(line, message, err.Error())
		return false
	}
	run := func() string {
		before := d.possessions(host)
		failure := d.failureOf(host, words)
		for _, harm := range harmsBeside(words, before, d.possessions(host)) {
			d.blame(line, message, harm)
		}
		return failure
	}
	for failure := run(); failure != ""; depth++ {
		if d.discardSavedState(failure) {
			failure = run()
			continue
		}
		if manualStep.MatchString(failure) && len(commandsIn(failure)) == 0 {
			return false
		}
		leadsOn := slices.ContainsFunc(commandsIn(failure), func(next string) bool { return !onlyShows(next) })
		if failure == message || !leadsOn || depth == longestLead {
			d.blame(line, message, failure)
			return false
		}
		wrong, previous := len(d.found.Wrong), failure
		d.follow(host, previous, func() string { failure = run(); return failure }, depth+1)
		if len(d.found.Wrong) > wrong {
			return false
		}
	}
	return true
}

var (
	// manualStep ends a lead after virsh has changed a disk or the name of a guest on one host.
	manualStep = regexp.MustCompile(`virsh edit |has its newest definition; use that name`)
	savedState = regexp.MustCompile(`'ssh (\S+) ("?virsh managedsave-remove [^']+)'`)
)

// discardSavedState follows the advice of a message to remove a managed-save image, and reports whether it has.
func (d remedyDay) discardSavedState(message string) bool {
	match := savedState.FindStringSubmatch(message)
	if match == nil {
		return false
	}
	host := match[1]
	argv := shellWords(strings.Join(shellWords(match[2]), " ")) // ssh joins its arguments for a second shell
	d.found.Ran = append(d.found.Ran, match[2])
	return d.run(host, "", argv...)
}

// failureOf runs a command line, and returns its output if it fails.
func (d remedyDay) failureOf(host string, words []string) string {
	output, exitCode := d.driver.Type(host, words...)
	d.Logf("    %s: virtlvm %s: exit code %d\n%s", host, strings.Join(words, " "), exitCode, output)
	d.state = d.driver.Observe()
	reportsProblems := exitCode != api.ExitUsage && slices.Contains([]string{"status", "alarm"}, words[0])
	if exitCode == 0 || reportsProblems {
		return ""
	}
	_, failure, _ := strings.Cut(output, "virtlvm: ")
	return fmt.Sprint("exit code ", exitCode, ": ", failure)
}

var placeholder = regexp.MustCompile(`^[A-Z][A-Z/:_]+$`)

// fillIn replaces the placeholders that stand for a choice. Any other is a name that the message should have known.
func (d remedyDay) fillIn(words []string) error {
	for i, word := range words {
		switch {
		case word == "NAME":
			words[i] = d.newName("n")
		case word == "VG" && strings.Contains(strings.Join(words, " "), d.VGs[1]):
			words[i] = d.VGs[0]
		case word == "VG":
			words[i] = d.VGs[1]
		case word == "VG/LV":
			words[i] = d.newVolume()
		case word == "DEVICE":
			words[i] = d.SpareLUN
		case word == "DIR":
			words[i] = d.Dir
		case placeholder.MatchString(word):
			return fmt.Errorf("it has the placeholder %s", word)
		}
	}
	return nil
}

// onlyShows reports whether a command line changes nothing.
func onlyShows(line string) bool {
	viewers := []string{"list", "show", "status", "space", "events", "check", "--plan", "capacity", "help"}
	return slices.ContainsFunc(strings.Fields(line), func(word string) bool { return slices.Contains(viewers, word) })
}

// offersSubstitute reports whether a command line creates something to use in place of the refused object.
func offersSubstitute(line string) bool {
	creators := []string{"volume copy ", "volume snapshot ", "snapshot create "}
	return slices.ContainsFunc(creators, func(command string) bool { return strings.HasPrefix(line, command) })
}

// undoes reports whether a command line takes back what a failed command has done, and so is no way to its success.
func undoes(line, message string) bool {
	restoresHost := strings.HasPrefix(line, "host restore ") && strings.Contains(message, "is out of placement")
	reopensVG := strings.HasSuffix(line, " --reopen") && strings.Contains(message, "is not empty")
	return restoresHost || reopensVG
}

func (d remedyDay) blame(line, message, why string) {
	d.found.Wrong = append(d.found.Wrong, fmt.Sprintf("'virtlvm %s'\n\tof: %s\n\tbut: %s", line, message, why))
}

func (d remedyDay) followAlarms() {
	host := d.anyHost()
	textOf := func(key string) string {
		d.driver.Wait(2 * time.Minute) // alarms are computed periodically
		for _, alarm := range request[[]api.Alarm](d.administrator, host, api.RouteAlarms, nil) {
			if alarm.Key == key {
				return alarm.Detail + " " + alarm.Remedy
			}
		}
		return ""
	}
	d.driver.Wait(2 * time.Minute)
	for _, alarm := range request[[]api.Alarm](d.administrator, host, api.RouteAlarms, nil) {
		d.follow(host, textOf(alarm.Key), func() string { return textOf(alarm.Key) }, 0)
	}
}
