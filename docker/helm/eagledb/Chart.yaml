apiVersion: v2
name: eagledb
description: An EagleDB cluster whose nodes find each other.
type: application
version: 0.2.0
appVersion: "0.2.0"
