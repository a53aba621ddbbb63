package lvm

import (
	"fmt"
	"strconv"
	"strings"

	"virtlvm/internal/base/model"
	"virtlvm/internal/base/run"
)

// PropertiesCmd returns the lvs whose output ParseProperties reads.
func PropertiesCmd(name string) run.Cmd {
	return run.Cmd{Name: "lvs", Args: []string{"--noheadings", "--nosuffix", "--units", "b", "-o", "lv_attr,lv_read_ahead", name}, Err: CheckName(name)}
}

// ParseProperties reads a line such as "-ri------k 1048576"; see lv_attr in lvs(8).
func ParseProperties(out []byte) (p model.Properties, err error) {
	fields := strings.Fields(string(out))
	if len(fields) != 2 || len(fields[0]) < 10 {
		return p, fmt.Errorf("unexpected output of lvs: %q", out)
	}
	if p.ReadOnly, p.ActivationSkip = fields[0][1] == 'r', fields[0][9] == 'k'; fields[1] != "auto" {
		p.ReadAhead, err = strconv.ParseInt(fields[1], 10, 64)
		p.NoReadAhead = p.ReadAhead == 0
	}
	return p, err
}

// SetPropertiesCmd returns the lvchange that gives a volume those of the wanted properties that it lacks. LVM refuses a
// change that has no effect, so needed is false if there are none.
func SetPropertiesCmd(name string, have, want model.Properties) (cmd run.Cmd, needed bool) {
	var args []string
	if want.ReadOnly && !have.ReadOnly {
		args = append(args, "--permission", "r")
	}
	if want.ActivationSkip && !have.ActivationSkip {
		args = append(args, "--setactivationskip", "y")
	}
	switch {
	case want.NoReadAhead && !have.NoReadAhead:
		args = append(args, "--readahead", "none")
	case want.ReadAhead > 0 && want.ReadAhead != have.ReadAhead:
		args = append(args, "--readahead", strconv.FormatInt(want.ReadAhead/512, 10)) // sectors
	}
	return run.Cmd{Name: "lvchange", Args: append(args, name), Err: CheckName(name)}, len(args) > 0
}
