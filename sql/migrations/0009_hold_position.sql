-- Where a held volume was last seen in a guest's disks, so that a snapshot or pivot is detected
-- after a restart of the daemon.
ALTER TABLE hold ADD COLUMN disk_guest TEXT NOT NULL DEFAULT '';
ALTER TABLE hold ADD COLUMN disk_target TEXT NOT NULL DEFAULT '';
ALTER TABLE hold ADD COLUMN disk_source TEXT NOT NULL DEFAULT '';
ALTER TABLE hold ADD COLUMN disk_top INTEGER NOT NULL DEFAULT 0;
