data "virtlvm_volume" "debian" {
  name = "debian"
  vg   = "vg_san"
}
