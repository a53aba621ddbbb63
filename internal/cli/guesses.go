package cli

// guess returns what to type in place of a command or an option that other tools have, or "".
func guess(typed string) string {
	const (
		list     = "virtlvm list"
		start    = "virtlvm guest start GUEST"
		stop     = "virtlvm guest stop GUEST"
		powerOff = "virtlvm guest stop GUEST --force"
		reboot   = "virtlvm guest reboot GUEST"
		show     = "virtlvm guest show GUEST"
		remove   = "virtlvm guest delete GUEST"
		set      = "virtlvm guest set GUEST"
		grow     = "virtlvm volume resize GUEST:TARGET --size SIZE"
		addDisk  = "virtlvm guest attach GUEST --size SIZE"
		revert   = "virtlvm snapshot revert GUEST SNAPSHOT"
		undrain  = "virtlvm host restore HOST"
		space    = "virtlvm vg space"
		prune    = "virtlvm volume prune"
		guest    = "virtlvm guest COMMAND"
	)
	return map[string]string{
		"vm": guest, "vms": list, "domain": guest, "instance": guest, "ls": list, "ps": list,
		"shutdown": stop, "poweroff": powerOff, "destroy": powerOff, "restart": reboot, "rollback": revert, "launch": "virtlvm guest create NAME",
		"disk": "virtlvm volume COMMAND", "lv": "virtlvm volume COMMAND", "node": "virtlvm host COMMAND", "storage": space, "df": space,

		"guest shutdown": stop, "guest halt": stop, "guest destroy": powerOff, "guest poweroff": powerOff, "guest kill": powerOff,
		"guest restart": reboot, "guest reset": reboot + " --force", "guest boot": start, "guest run": start, "guest ls": list,
		"guest status": show, "guest info": show, "guest remove": remove, "guest rm": remove, "guest undefine": remove,
		"guest edit": set, "guest config": set, "guest resize": grow, "guest add-disk": addDisk, "guest copy": "virtlvm guest clone GUEST NAME",
		"guest snapshot": "virtlvm snapshot create GUEST", "guest backup": "virtlvm backup create GUEST --to-dir DIR",
		"guest restore": "virtlvm backup restore GUEST", "guest revert": revert, "guest rollback": revert,
		"guest new": "virtlvm guest create NAME", "guest add": "virtlvm guest create NAME",

		"snapshot rollback": revert, "snapshot restore": revert, "snapshot take": "virtlvm snapshot create GUEST",
		"snapshot clone": "virtlvm guest clone GUEST NAME --snapshot SNAPSHOT", "snapshot show": "virtlvm snapshot list GUEST",
		"volume grow": grow, "volume extend": grow, "volume add": addDisk, "volume attach": "virtlvm guest attach GUEST VOLUME",
		"volume detach": "virtlvm guest detach GUEST DISK", "volume clean": prune, "volume gc": prune, "vg prune": prune,
		"vg usage": space, "vg df": space, "vg status": space, "backup run": "virtlvm backup policy run POLICY",
		"host uncordon": undrain, "host evacuate": "virtlvm host drain HOST",
		"host maintenance": "virtlvm host drain HOST", "host status": "virtlvm host list",
		"cluster status": "virtlvm status` or `virtlvm host list", "cluster list": list, "ha list": "virtlvm ha status",

		"guest set --ha": "virtlvm ha enable GUEST", "guest set --size": grow, "guest set --name": "virtlvm guest rename GUEST NAME",
		"guest set --add-disk":   addDisk,
		"guest move --delete":    "virtlvm guest move --delete-source",
		"guest delete --force":   powerOff + "`, and then `" + remove,
		"backup restore --force": powerOff + "`, and then `virtlvm backup restore GUEST",
		"guest list --names":     list + " --names",
	}[typed]
}

// synonym returns the verb that virtlvm has in place of a common one, or "".
func synonym(verb string) string {
	return map[string]string{"ls": "list", "rm": "delete", "remove": "delete", "info": "show", "status": "show", "add": "create"}[verb]
}
