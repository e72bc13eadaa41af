# One user's SCRAM password, whose settings come from ../kafka_logins_tools_test.go.

terraform {
  required_providers {
    kafka = { source = "Mongey/kafka" }
  }
}

variable "brokers" { type = list(string) }
variable "login" { type = string }
variable "password" { type = string }
variable "new_password" { type = string }

provider "kafka" {
  bootstrap_servers = var.brokers
  tls_enabled       = false
  sasl_mechanism    = "plain"
  sasl_username     = var.login
  sasl_password     = var.password
}

resource "kafka_user_scram_credential" "billing" {
  username        = "billing"
  scram_mechanism = "SCRAM-SHA-512"
  password        = var.new_password
}
