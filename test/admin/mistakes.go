package admin

import (
	"math/rand/v2"
	"regexp"
	"slices"
	"strings"

	"virtlvm/internal/api"
)

// mistake is a command that people type although the guest's state does not allow it. $G is the guest, $V the volume that its
// first disk had at the beginning, $H its host, $O another host and $VG the other VG.
type mistake struct {
	before []string // command lines that must succeed
	line   string
}

const (
	register = "guest register $G"
	protect  = "ha enable $G"
	start    = "guest start $G --on $H"
	base     = "volume create $VG/base --size 4M"
	snap     = "snapshot create $G one"
)

var mistakes = map[string]mistake{
	"grow an old layer":              {[]string{snap, start}, "volume resize $V --size 12M"},
	"delete an old layer":            {[]string{snap}, "volume delete $V"},
	"move an old layer":              {[]string{snap}, "volume move $V --to-vg $VG"},
	"move to a forbidden host":       {[]string{register, "guest set $G --hosts $H"}, "guest move $G --to-host $O"},
	"delete a protected guest":       {[]string{register, "guest set $G --protect"}, "guest delete $G"},
	"grow a leftover":                {[]string{"guest move $G --to-vg $VG"}, "volume resize $V --size 12M"},
	"attach a leftover":              {[]string{"guest move $G --to-vg $VG"}, "guest attach $G $V --config"},
	"move back over a leftover":      {[]string{"volume move $V --to-vg $VG"}, "volume move $G:vda --to-vg vg_san"},
	"delete the disk of a guest":     {nil, "volume delete $V"},
	"clone a running guest":          {[]string{start}, "guest clone $G twin"},
	"clone an unknown snapshot":      {[]string{snap}, "guest clone $G twin --snapshot two"},
	"delete a running guest":         {[]string{register, protect, start}, "guest delete $G"},
	"rename a running guest":         {[]string{start}, "guest rename $G other"},
	"protect an unregistered guest":  {nil, protect},
	"unregister a protected guest":   {[]string{register, protect}, "guest unregister $G"},
	"flatten a disk with snapshots":  {[]string{snap}, "volume flatten $G:vda"},
	"start on a drained host":        {[]string{"host drain $H"}, start},
	"migrate a stopped guest":        {nil, "guest migrate $G --to $O"},
	"reboot a stopped guest":         {nil, "guest reboot $G"},
	"name an unknown guest":          {nil, "guest start nobody"},
	"create in an evacuated VG":      {[]string{"vg evacuate $VG --to-vg vg_san"}, "volume create $VG/new --size 4M"},
	"remove a VG that has volumes":   {nil, "vg remove vg_san"},
	"delete a template":              {[]string{base, "volume template $VG/base"}, "volume delete $VG/base"},
	"resize a template":              {[]string{base, "volume template $VG/base"}, "volume resize $VG/base --size 8M"},
	"make an overlay on a mere disk": {[]string{base}, "guest create new --image $VG/base --linked --network none"},
}

var currentDisk = regexp.MustCompile(`for the current disk, specify ("[^"]+"|\S+)`)

// Mistakes returns the names of the usual mistakes.
func Mistakes() []string { return keys(mistakes) }

// MakeMistake makes a usual mistake, and follows the remedies of its refusal and of the alarms. It returns that refusal.
func MakeMistake(driver HostileDriver, site Site, name string, found *Remedies) (refusal string, err error) {
	d := remedyDay{newAdministrator(driver, site, Tally{}), driver, found}
	d.random = rand.New(rand.NewPCG(1, 2))
	d.VGs[1] = site.VGs[0] // the guest begins in the first VG
	err = attempt(func() {
		d.newGuest()
		bystander := d.latest
		d.guests = nil // only a first guest gets a plain disk that no operator holds
		d.newNamedGuest(bystander.name + awkwardSuffix)
		d.guests = append(d.guests, bystander)
		d.VGs = site.VGs
		g := d.latest
		d.occupy(bystander)
		names := strings.NewReplacer("$G", api.Quote(g.name), "$VG", d.VGs[1], "$V", g.disks["vda"].top.Volume, "$H", g.home,
			"$O", d.otherHost(g.home), "$DIR", d.Dir)
		run := func(line string) string { return d.failureOf(g.home, shellWords(names.Replace(line))) }
		for _, line := range mistakes[name].before {
			if failure := run(line); failure != "" {
				violated("%s: %s", line, failure)
			}
		}
		refusal = run(mistakes[name].line)
		if current := currentDisk.FindStringSubmatch(refusal); current != nil {
			found.Ran = append(found.Ran, current[1])
			if failure := run("volume resize " + current[1] + " --size +4M"); failure != "" {
				d.blame(current[1], refusal, failure)
			}
		}
		d.overcome(g.home, name, refusal, func() string { return run(mistakes[name].line) })
		d.followAlarms()
	})
	return refusal, err
}

// occupy gives a guest everything that a wrong remedy could take from it.
func (d remedyDay) occupy(g *guest) {
	for _, line := range []string{register, protect, "guest set $G --protect", start} {
		words := strings.Fields(strings.NewReplacer("$G", g.name, "$H", g.home).Replace(line))
		if failure := d.failureOf(g.home, words); failure != "" {
			violated("%s: %s", line, failure)
		}
	}
}

// doneByRemedy lists the mistakes whose remedy does what was meant, so that the refused command is not needed any more.
var doneByRemedy = []string{"migrate a stopped guest", "move an old layer", "move to a forbidden host", "move back over a leftover"}

// overcome follows the remedies of each refusal of a mistake. If one asks for a repetition, the command must succeed in the end.
func (d remedyDay) overcome(host, mistake, refusal string, run func() string) {
	failure := refusal
	var repetitions int
	repeat := func() string {
		repetitions++
		failure = run()
		return failure
	}
	for round := 0; round < longestLead && failure != "" && repetitions >= round; round++ {
		d.follow(host, failure, repeat, 0)
		if slices.Contains(doneByRemedy, mistake) {
			return
		}
	}
	if repetitions > 0 && failure != "" {
		d.blame(mistakes[mistake].line, refusal, "after its remedies, it still fails: "+failure)
	}
}
