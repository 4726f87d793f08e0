locals {
  queue_alarms = merge(
    {
      for consumer in local.consumers : "${consumer.queue}-age" => {
        queue       = consumer.queue
        metric      = "ApproximateAgeOfOldestMessage"
        threshold   = var.alarm_age_seconds
        description = "The consumer is down or behind, and messages expire after ${var.retention_days} days. Check its receivers."
      }
    },
    {
      for consumer in local.consumers : "${consumer.dead_letter_queue}-not-empty" => {
        queue       = consumer.dead_letter_queue
        metric      = "ApproximateNumberOfMessagesVisible"
        threshold   = 0
        description = "The consumer failed to take messages from ${consumer.queue}. Fix it, then redrive this queue within 14 days."
      }
    },
    {
      for consumer in local.subscribers : "${consumer.undelivered_queue}-not-empty" => {
        queue       = consumer.undelivered_queue
        metric      = "ApproximateNumberOfMessagesVisible"
        threshold   = 0
        description = "SNS could not deliver to ${consumer.queue}. Restore that queue and its policy, then run outbox reconcile and outbox resend missing."
      }
    },
  )

  topic_alarms = {
    failed = {
      metric      = "NumberOfNotificationsFailed"
      description = "SNS could not deliver to a queue. Check the queues, their policies and their key."
    }
    lost = {
      metric      = "NumberOfNotificationsFailedToRedriveToDlq"
      description = "SNS discarded messages. Allow it to use the queues and their key, then run outbox reconcile and outbox resend missing."
    }
    invalid-attributes = {
      metric      = "NumberOfNotificationsFilteredOut-InvalidAttributes"
      description = "A filter dropped messages with invalid attributes. Correct their producer, then run outbox reconcile and outbox resend missing."
    }
  }
}

# Idle queues and topics report no metrics, so missing data is not a failure.
resource "aws_cloudwatch_metric_alarm" "queue" {
  for_each = local.queue_alarms

  alarm_name          = each.key
  alarm_description   = each.value.description
  namespace           = "AWS/SQS"
  metric_name         = each.value.metric
  dimensions          = { QueueName = each.value.queue }
  statistic           = "Maximum"
  period              = 300
  evaluation_periods  = 1
  comparison_operator = "GreaterThanThreshold"
  threshold           = each.value.threshold
  treat_missing_data  = "notBreaching"
  alarm_actions       = var.alarm_actions
  ok_actions          = var.alarm_actions
  tags                = var.tags
}

# No ok_actions: the count returns to zero by itself, while the messages are still missing.
resource "aws_cloudwatch_metric_alarm" "topic" {
  for_each = { for name, alarm in local.topic_alarms : "${var.name}.fifo-${name}" => alarm if var.topic }

  alarm_name          = each.key
  alarm_description   = each.value.description
  namespace           = "AWS/SNS"
  metric_name         = each.value.metric
  dimensions          = { TopicName = aws_sns_topic.topic[0].name }
  statistic           = "Sum"
  period              = 300
  evaluation_periods  = 1
  comparison_operator = "GreaterThanThreshold"
  threshold           = 0
  treat_missing_data  = "notBreaching"
  alarm_actions       = var.alarm_actions
  tags                = var.tags
}
