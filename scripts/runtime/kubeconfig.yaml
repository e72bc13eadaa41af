apiVersion: v1
kind: Config
clusters: [{name: box, cluster: {server: "https://10.250.0.1:6443", insecure-skip-tls-verify: true}}]
users: [{name: admin, user: {token: "TOKEN"}}]
contexts: [{name: box, context: {cluster: box, user: admin}}]
current-context: box
