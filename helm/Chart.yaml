apiVersion: v2
name: fastpaca
description: Fastpaca Context Store, a Raft-replicated server that keeps the conversations of LLM applications
type: application
version: 0.7.0
appVersion: "0.7.0"
# First version with persistentVolumeClaimRetentionPolicy.
kubeVersion: ">=1.27.0-0"
keywords: [llm, conversations, context, raft]
