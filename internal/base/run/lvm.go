package run

import "slices"

// lvmOutput overrides the lvm.conf settings that change what LVM prints. It must contain no
// site policy: filters, activation lists, locking and log files stay as configured.
//
// Sort keys are included because a segment key adds rows. log/silent is not: LVM cannot turn
// it off again, and it hides only success messages.
const lvmOutput = `log{verbose=0 command_names=0 indent=0 prefix="  " report_command_log=0} ` +
	`global{units="r" suffix=1 si_unit_consistency=1} ` +
	`report{output_format="basic" compact_output=0 compact_output_cols="" aligned=1 buffered=1 headings=1 ` +
	`separator=" " list_item_separator="," prefixes=0 quoted=1 columns_as_rows=0 binary_values_as_numeric=0 ` +
	`time_format="%Y-%m-%d %T %z" mark_hidden_devices=1 two_word_unknown_device=0 ` +
	`lvs_sort="vg_name,lv_name" vgs_sort="vg_name" pvs_sort="pv_name" segs_sort="vg_name,lv_name,seg_start"}`

// ImpliedArgs returns the options that a Runner appends to an LVM command. Like the C locale
// they are the same on every run, so Argv, and with it the journal and messages, omits them.
func (c Cmd) ImpliedArgs() []string { return append(c.guardArgs(), c.settingArgs()...) }

// settingArgs returns the options that make a command independent of the site's settings.
func (c Cmd) settingArgs() []string {
	// lvmconfig is not listed: it must report the site's values, and no setting changes its format.
	switch c.Name {
	case "lvm", "lvs", "vgs", "pvs", "vgchange", "vgremove",
		"lvcreate", "lvremove", "lvrename", "lvextend", "lvreduce", "lvresize", "lvconvert":
	case "lvchange":
		// The activation-skip flag guards against activation of a whole VG, and thin snapshots
		// have it by default. virtlvm activates only volumes that were requested by name.
		if slices.ContainsFunc(c.Args, func(arg string) bool { return arg == "-ay" || arg == "-aey" || arg == "-asy" }) {
			return []string{"--ignoreactivationskip", "--config", lvmOutput + c.LVMSettings}
		}
	default:
		return nil
	}
	return []string{"--config", lvmOutput + c.LVMSettings}
}
