package api

// StillCopying refuses work on a volume, or on all disks of its guest, while an activity fills that volume. The activity is
// "import" or "restore".
func StillCopying(activity, guest, volume string) error {
	return Errorf(KindInUse, "the %s of guest %s is still copying %s; retry when %s no longer reports the copy, "+
		"or stop the guest with %s and complete the copy with %s", activity, guest, volume,
		Advise("virtlvm guest show %s", guest), Advise("virtlvm guest stop %s", guest), Advise("virtlvm volume flatten %s", volume))
}
