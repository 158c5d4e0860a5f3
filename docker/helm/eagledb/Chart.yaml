apiVersion: v2
name: eagledb
description: An EagleDB cluster whose nodes find each other.
type: application
version: 0.7.0
appVersion: "0.7.0"
