package lvm

import (
	"context"
	"fmt"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"virtlvm/internal/api"
	"virtlvm/internal/base/run"
)

const (
	testMode      = "global/test is set in lvm.conf, so LVM changes nothing; remove the setting"
	activationOff = "global/activation is 0 in lvm.conf, so LVM does not create or remove devices; set it to 1"
)

var partialLV = regexp.MustCompile(`(?:Refusing \w+ of partial|Aborting\. +) ?LV (\S+?)(?: is incomplete)?\.$`)

// cause reads messages that point to the host's configuration or storage. LVM often follows
// them with a generic line that would otherwise be reported in their place.
func (r *reader) cause(cmd run.Cmd, line string) bool {
	if r.missing.read(line) {
		return true
	}
	if match := shortDevice.FindStringSubmatch(line); match != nil {
		r.short = match[1]
		return true
	}
	f := Failure{Kind: Other, Stderr: line}
	has := func(text string) bool { return strings.Contains(line, text) }
	switch partial := partialLV.FindStringSubmatch(line); {
	case partial != nil:
		f.Volume, f.Reason = partial[1], r.missing.reason()
	case has(" while PVs are missing"):
		f.Reason = r.missing.reason()
	case r.short != "" && has(" reload ioctl on "):
		vg, _, _ := strings.Cut(targets(cmd.Argv()), "/")
		f.Reason = "LUN " + r.short + " is smaller on this host than LVM expects, as after a growth that it has missed; " + RescanRemedy(vg)
	case has("Test mode is not yet supported"):
		f.Reason = testMode
	case has(" that requires lvmlockd.") && slices.ContainsFunc(r.failures, func(f Failure) bool { return f.Reason == testMode }):
		return true // test mode does not connect to lvmlockd
	case has("global/metadata_read_only is set"):
		f.Reason = "global/metadata_read_only is set in lvm.conf; remove the setting"
	case has("without using device-mapper kernel driver"):
		f.Reason = activationOff
	case has("(volume_list activation filter?)"):
		f.Reason = "activation/volume_list or the host tags in lvm.conf exclude the volume; add its volume group to that list"
	case has("Cannot access VG ") && has(" with system ID "), has("in a foreign VG"):
		f.Reason = "the system ID of the volume group belongs to another host (" + strings.TrimSuffix(line, ".") + "); check global/system_id_source and local/extra_system_ids in lvm.conf"
	case strings.HasPrefix(line, "Volume group ") && strings.HasSuffix(line, " is exported"):
		f.Reason = "the volume group is exported; import it with vgimport"
	default:
		return false
	}
	r.add(f, false)
	return true
}

// WhySkipped names the lvm.conf setting that makes lvchange report success without activating
// or deactivating a volume. It returns "" if it finds none.
func (l *LVM) WhySkipped(ctx context.Context, activating bool) string {
	conf, err := l.Config(ctx, "global/activation", "global/test", "activation/volume_list")
	switch {
	case err != nil:
		return ""
	case conf["activation"] == "0":
		return activationOff
	case conf["test"] == "1":
		return testMode
	case !activating:
		return ""
	case conf["volume_list"] != "":
		return fmt.Sprintf("activation/volume_list = %s in lvm.conf excludes it; add its volume group to that list", conf["volume_list"])
	}
	// Without a volume_list, a host that has tags activates only volumes with one of them.
	res, err := l.runner.Run(ctx, run.Cmd{Name: "lvm", Args: []string{"tags"}})
	if tags := strings.Fields(string(res.Stdout)); err == nil && len(tags) > 0 {
		return fmt.Sprintf("no host tag from lvm.conf (%s) matches the volume or its volume group; add such a tag, or set activation/volume_list", strings.Join(tags, ", "))
	}
	return ""
}

// WhyReadOnly explains why the device of the active volume "vg/lv" is read-only. It returns
// "" for a writable device, without running a program.
func (l *LVM) WhyReadOnly(ctx context.Context, name string, d Device) string {
	if readText(filepath.Join(l.sysRoot, "block", d.Kernel, "ro")) != "1" {
		return ""
	}
	if attr, _ := l.Attr(ctx, name); len(attr) > 1 && attr[1] == 'r' { //nolint:errcheck // only the wording of an error depends on it
		return "its LVM permission is read-only; run " + api.Advise("lvchange --permission rw %s", name).String()
	}
	//nolint:errcheck // only the wording of an error depends on it
	if conf, _ := l.Config(ctx, "activation/read_only_volume_list"); conf["read_only_volume_list"] != "" {
		return fmt.Sprintf("activation/read_only_volume_list = %s in lvm.conf activates it read-only; remove it from that list", conf["read_only_volume_list"])
	}
	return "its device is read-only; check that the LUN is writable and run " + api.Advise("lvchange --refresh %s", name).String()
}
