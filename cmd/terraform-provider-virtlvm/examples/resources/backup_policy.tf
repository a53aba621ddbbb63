resource "virtlvm_backup_policy" "nightly" {
  name       = "nightly"
  dir        = "/mnt/backup"
  tags       = ["web"]
  keep_daily = 7
}
