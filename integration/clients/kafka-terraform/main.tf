# One topic, whose settings come from ../kafka_admin_terraform_test.go.

terraform {
  required_providers {
    kafka = { source = "Mongey/kafka" }
  }
}

variable "brokers" { type = list(string) }
variable "login" { type = string }
variable "password" { type = string }
variable "name" { type = string }
variable "partitions" { type = number }
variable "factor" { type = number }
variable "configs" { type = map(string) }

provider "kafka" {
  bootstrap_servers = var.brokers
  tls_enabled       = false
  sasl_mechanism    = "plain"
  sasl_username     = var.login
  sasl_password     = var.password
}

resource "kafka_topic" "topic" {
  name               = var.name
  partitions         = var.partitions
  replication_factor = var.factor
  config             = var.configs
}
