package setup

import (
	"context"
	"regexp"
	"strconv"
	"strings"

	"virtlvm/internal/api"
)

const sanlockConf = "/etc/sanlock/sanlock.conf"

// sanlockSetting matches the lines that assign a key, and captures the value.
func sanlockSetting(key string) *regexp.Regexp {
	return regexp.MustCompile(`(?m)^[ \t\x{feff}]*` + key + `[ \t]*=[ \t]*["']?([^\s"'#]*)["']?[ \t]*([^\r\n]*)`)
}

// sanlockValue returns the intended value of a key. As in sanlock, the last assignment wins.
func sanlockValue(text, key string) (value string) {
	for _, match := range sanlockSetting(key).FindAllStringSubmatch(text, -1) {
		value = match[1]
	}
	return value
}

// setSanlock assigns a key in the plain form: sanlock ignores an indented line and treats quotes as part of the
// value. A trailing comment moves to its own line.
func setSanlock(text, key, value string) string {
	pattern, plain := sanlockSetting(key), key+" = "+value
	if !pattern.MatchString(text) {
		return appendLines(text, plain)
	}
	return pattern.ReplaceAllStringFunc(text, func(line string) string {
		if strings.HasPrefix(line, key) && strings.Join(strings.Fields(line), "") == key+"="+value {
			return line
		}
		if comment := pattern.FindStringSubmatch(line)[2]; strings.HasPrefix(comment, "#") {
			return comment + lineEnding(text) + plain
		}
		return plain
	})
}

// watchdogOff matches the daemon option "-w 0" outside comments. Debian 12 sets it by default.
var watchdogOff = regexp.MustCompile(`(?m)^([^#\n]*[ \t"'=]-w[ \t]*)0\b`)

func (p *planner) planSanlockConfig(context.Context) error {
	before, err := p.read(sanlockConf)
	if err != nil {
		return err
	}
	if strings.ContainsRune(before, 0) {
		return api.Errorf(api.KindBadRequest, "cannot read %s: it is not a text file; save it as plain UTF-8", sanlockConf)
	}
	after, details := setSanlock(before, "our_host_name", p.plan.Name), []string{"our_host_name = " + p.plan.Name}
	if sanlockValue(before, "use_watchdog") != "" { // on by default
		after, details = setSanlock(after, "use_watchdog", "1"), append(details, "use_watchdog = 1")
	}
	if p.opts.Recovery != 0 {
		io := strconv.Itoa(p.timing.IO)
		after = setSanlock(after, "io_timeout", io)
		details = append(details, "io_timeout = "+io)
	}
	watchdog := strconv.Itoa(p.timing.Watchdog)
	if p.opts.Recovery != 0 || sanlockValue(before, "watchdog_fire_timeout") == watchdog { // it may be in a form that sanlock ignores
		after = setSanlock(after, "watchdog_fire_timeout", watchdog)
		details = append(details, "watchdog_fire_timeout = "+watchdog)
	}
	p.addEdit(sanlockConf, before, after, details...)
	for _, file := range []string{"/etc/default/sanlock", "/etc/sysconfig/sanlock"} {
		options, err := p.read(file)
		if err != nil {
			return err
		}
		p.addEdit(file, options, watchdogOff.ReplaceAllString(options, "${1}1"), "replace -w 0 with -w 1 to enable the watchdog")
	}
	return nil
}
